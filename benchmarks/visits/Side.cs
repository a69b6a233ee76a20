using System.Buffers.Binary;
using System.Numerics.Tensors;
using Dpwa.Methods;
using Dpwa.Methods.OneWay;
using Dpwa.Methods.Sparse;
using Dpwa.Run.Progress;
using Dpwa.Tensors;
using Dpwa.Transport.Wire;
using Microsoft.Extensions.Logging.Abstractions;

namespace Dpwa.Benchmarks.Visits;

/// <summary>A worker with sparse gossip, whose packets the benchmark carries. Its steps seem to be long, so no visit is put off.</summary>
internal sealed class Side : IParameterSet, IDisposable
{
    private const int TensorLength = 1 << 20;

    private readonly SkippingTime _time = new();
    private readonly DpwaConnection _worker;
    private readonly OneWayHost _host;
    private readonly Random _random;
    private readonly float[] _updates;

    public Side(int count, ElementType type, int seed)
    {
        Layout = new(Enumerable.Range(0, count / TensorLength)
            .Select(i => new TensorInfo($"w{i}", [TensorLength], type, TensorRole.Parameter)));
        Weights = new byte[(long)count * type.Size()];
        _random = new(seed);
        _updates = Normal(2 * TensorLength, 0.001, _random);
        float[] initial = Normal(TensorLength, 0.02, new(0));
        for (int i = 0; i < Layout.Tensors.Length; i++)
            NarrowTypes.FromFloats(initial, type, Segment(i));

        // A worker with a tiny model lends its other parts.
        var options = new DpwaOptions { Workers = [new("w1", "127.0.0.1", 0)], LoggerFactory = NullLoggerFactory.Instance };
        _worker = new("w1", options with { TimeProvider = _time });
        _worker.UpdateSend(new float[1], loss: 1);
        MethodParts lent = _worker.Worker.Parts.Model!.Parts;
        var parts = new MethodParts(lent.Context, lent.Transport, lent.Heartbeats, lent.Clock, this, memory: null, isRejoining: false)
        {
            Entry = lent.Entry,
            CreateStreams = Streams.For,
            ExchangeEnded = () => { },
        };
        _host = new(parts, new SparseGossip(), sharesAnchor: true);
    }

    public ParameterLayout Layout { get; }

    public byte[] Weights { get; }

    public CollectingStreams Streams { get; } = new();

    public double StepsPerVisit => _host.Describe(new()).StepsPerVisit;

    public Span<byte> Segment(int index) => Weights.AsSpan((int)Layout.Offset(index), (int)Layout.Tensors[index].ByteLength);

    /// <summary>Adds normally distributed progress to all weights.</summary>
    public void Train()
    {
        float[] sum = new float[TensorLength];
        foreach ((int i, TensorInfo tensor) in Layout.Tensors.Index())
        {
            Span<float> update = _updates.AsSpan(_random.Next(sum.Length), sum.Length);
            TensorPrimitives.Add(NarrowTypes.AsFloats(Segment(i), tensor.Type, sum), update, sum);
            NarrowTypes.FromFloats(sum, tensor.Type, Segment(i));
        }
    }

    public void Step()
    {
        _time.Skipped += 100 * _time.TimestampFrequency;
        _host.BeginStep(loss: 1);
        _ = _host.EndStepAsync(loss: 1, wait: null!, limit: default).AsTask();
    }

    /// <summary>Receives the packets of another side, and applies them to the weights.</summary>
    public void Receive(Side sender)
    {
        if (!sender.Streams.Packets.TrueForAll(packet => Streams.Owner.Receive(origin: 1, neighbor: null!, packet.Span)))
            throw new InvalidOperationException("A packet is malformed.");
        sender.Streams.Clear();
        _host.TakeJoinedModel();
    }

    /// <summary>Returns the number of values in the packets that have not been carried yet.</summary>
    public long CountSentValues() => Streams.Packets.Sum(packet =>
    {
        long values = 0;
        var reader = new WireReader(packet.Span);
        for (PacketFormat.ReadStatus(ref reader, new Ledger()); !reader.Rest.IsEmpty;)
            values += 1 + BinaryPrimitives.ReadUInt16LittleEndian(PacketFormat.ReadMessage(ref reader, int.MaxValue, out _)[2..]) % 4096;
        return values;
    });

    public void Dispose() => _worker.Dispose();

    private static float[] Normal(int count, double deviation, Random random) =>
    [
        .. Enumerable.Range(0, count).Select(_ =>
            (float)(deviation * Math.Sqrt(-2 * Math.Log(1 - random.NextDouble())) * Math.Cos(Math.Tau * random.NextDouble()))),
    ];

    private sealed class SkippingTime : TimeProvider
    {
        public long Skipped { get; set; }

        public override long GetTimestamp() => base.GetTimestamp() + Skipped;
    }
}
