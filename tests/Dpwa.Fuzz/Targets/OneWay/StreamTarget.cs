using System.Runtime.InteropServices;
using Dpwa.Fuzz.Targets.Run;
using Dpwa.Methods;
using Dpwa.Methods.OneWay;
using Dpwa.Methods.Sparse;
using Dpwa.Peers;
using Dpwa.Progress;
using Dpwa.Replication;
using Dpwa.Simulation.Machines;
using Dpwa.Tensors;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Streams;
using Dpwa.Transport.Wire;

namespace Dpwa.Fuzz.Targets.OneWay;

/// <summary>
/// The frames that a peer sends to a worker with a one-way method, after a byte that selects sparse gossip or GoSGD. Promises: no
/// exception; a corrupted frame never reaches the method; a tensor changes, in the anchor or in the model, only if the method has accepted
/// a message about it; and both stay finite.
/// </summary>
internal sealed class StreamTarget : FuzzTarget
{
    private const byte UsesSparse = 0, UsesGoSgd = 1;

    private static readonly ulong Third = NameHash.Of("w3");

    /// <summary>Each tensor is one block.</summary>
    private static readonly ParameterLayout Layout = new(
    [
        new("weight", [100], ElementType.Float32, TensorRole.Parameter),
        new("half", [20], ElementType.Float16, TensorRole.Parameter),
        new("running_var", [4], ElementType.Float32, TensorRole.Statistic),
        new("average", [4], ElementType.Float32, TensorRole.MovingAverage),
    ]);

    private static readonly ArrayModel Initial = new(Layout);

    public override string Name => "streams";

    public override IReadOnlyList<byte[]> Words { get; } = [BitConverter.GetBytes(Third), .. RecordTarget.Numbers];

    public override IEnumerable<byte[]> Seeds()
    {
        byte[] sparse = Packet(SparseMessageTarget.Message(100, 7, 0.125f), SparseMessageTarget.Message(20, 3, 0.5f), Floats(4));
        byte[] pushed = Packet(Floats(1 + 100), [.. Floats(1), .. new byte[2 * 20]], Floats(1 + 4));
        foreach ((byte method, byte[] packet) in ((byte, byte[])[])[(UsesSparse, sparse), (UsesGoSgd, pushed)])
        {
            yield return [method, .. Framed(FrameKind.Direct, packet)];
            yield return [method, .. Framed(FrameKind.Broadcast, [1, 0, .. packet]), .. Framed(FrameKind.Broadcast, [9, 0, .. packet])];
            yield return
            [
                method, .. Framed(FrameKind.KeepAlive, []), .. Framed(FrameKind.Routes, new Routes([Third], [Third]).Encode()),
                .. Framed(FrameKind.Forwarded, [.. BitConverter.GetBytes(Third), 1, 0, .. packet]),
            ];
        }

        static byte[] Floats(int count) => MemoryMarshal.AsBytes(Enumerable.Repeat(0.5f, count).ToArray().AsSpan()).ToArray();
    }

    /// <summary>Includes three workers.</summary>
    public override long MaxAllocated(int length) => 4 * 1024 * 1024 + 256L * length;

    public override byte[] Repair(byte[] input, Random random)
    {
        for (Span<byte> rest = input.AsSpan(Math.Min(1, input.Length)); rest.Length >= Frame.HeaderSize && random.Next(32) != 0;)
        {
            _ = Frame.TryReadHeader(rest, out FrameKind kind, out int length);
            byte[] frame = Framed(kind, rest.Slice(Frame.HeaderSize, Math.Min(length, rest.Length - Frame.HeaderSize)));
            frame.CopyTo(rest);
            rest = rest[frame.Length..];
        }

        return input;
    }

    public override bool Check(byte[] input)
    {
        if (input.Length == 0)
            return false;
        List<(TensorInfo Tensor, bool IsAccepted)> received = [];
        var options = new DpwaOptions
        {
            Workers = [.. Enumerable.Range(1, 3).Select(i => new WorkerAddress($"w{i}", "virtual", i))],
            CustomMethod = () => new Observed(input[0] % 2 == UsesSparse ? new SparseGossip(modelSize: 0) : new GoSgd(), received),
        };
        var cluster = new VirtualCluster(options, Layout, seed: 1);
        Attack(cluster, options.Workers[0], input.AsMemory(1));

        Require(received.Count == 0 || BeginsWithIntactFrame(input.AsSpan(1)), "a corrupted frame has reached the method");
        Snapshot? anchor = cluster[0].Worker.Model!.Parts.Replica.Newest;
        Require(anchor is not null, "the worker has no anchor");
        foreach (Piece piece in Layout.Pieces)
        {
            CheckValues("anchor", piece, piece.In(anchor!));
            CheckValues("model", piece, piece.In(cluster[0].Model));
        }

        cluster[0].Worker.Close();
        return received.Exists(message => message.IsAccepted);

        void CheckValues(string of, Piece piece, ReadOnlySpan<byte> values)
        {
            Require(FiniteCopy.IsFinite(values, piece.Tensor.Type), $"the {of} is not finite");
            Require(
                received.Contains((piece.Tensor, true)) || values.SequenceEqual(piece.In(Initial)),
                $"the {of} has changed without a valid message about '{piece.Tensor.Name}'");
        }
    }

    /// <summary>Lets w2 open a stream to w1 and send the frames, while w1 takes steps that do not change its weights.</summary>
    private static void Attack(VirtualCluster cluster, WorkerAddress victim, ReadOnlyMemory<byte> frames)
    {
        byte[] opening =
            cluster[1].Worker.Endpoint.Encode(new StreamRequest(nameof(Observed), Subscribes: false), NameHash.Of(victim.Name));

        // Only the machines of the other workers are needed.
        cluster[1].Worker.Close();
        cluster[2].Worker.Close();
        foreach (Piece piece in Layout.Pieces)
            piece.In(Initial).CopyTo(piece.In(cluster[0].Model));
        Step();
        cluster[1].Host.Run(SendAsync);
        for (int step = 0; step < 10; step++)
            Step();

        void Step()
        {
            cluster.UpdateSend(0, loss: 1);
            cluster.Run(TimeSpan.FromMilliseconds(50));
            cluster.UpdateWait(0, loss: 1);
        }

        async ValueTask SendAsync()
        {
            using IDuplex duplex = await cluster[1].Host.ConnectAsync(victim).ConfigureAwait(false);
            byte[] answers = new byte[1024];
            duplex.Post(opening);
            await duplex.MoveAsync(default, answers).ConfigureAwait(false);
            while (await duplex.MoveAsync(frames, answers).ConfigureAwait(false) is var moved && moved != default)
                frames = frames[moved.Sent..];
        }
    }

    private static bool BeginsWithIntactFrame(ReadOnlySpan<byte> bytes) =>
        bytes.Length >= Frame.HeaderSize && Frame.TryReadHeader(bytes, out _, out int length)
            && length <= bytes.Length - Frame.HeaderSize && Frame.IsIntact(bytes, bytes.Slice(Frame.HeaderSize, length));

    private static byte[] Framed(FrameKind kind, ReadOnlySpan<byte> content)
    {
        using var frame = Frame.Of(kind, [], content, now: default);
        return frame.Buffer[..frame.Length];
    }

    /// <summary>Returns a packet with one message for each of the first blocks.</summary>
    private static byte[] Packet(params byte[][] messages)
    {
        byte[] packet = new byte[1024];
        var writer = new WireWriter(packet);
        PacketFormat.WriteStatus(ref writer, new() { Version = new() { Clock = 1 }, Loss = 1 }, new Ledger());
        int length = writer.Length;
        foreach ((int block, byte[] message) in messages.Index())
            length += PacketFormat.WriteMessage(packet.AsSpan(length), block, message);
        return packet[..length];
    }

    /// <summary>A built-in method whose verdicts are recorded.</summary>
    private sealed class Observed(OneWayMethod method, List<(TensorInfo, bool)> received) : OneWayMethod
    {
        public override int VisitInterval => method.VisitInterval;

        public override bool RequiresCommonModel => method.RequiresCommonModel;

        public override void Reset(int blocks) => method.Reset(blocks);

        public override void Visit(WeightBlock block, ReadOnlySpan<float> weights) => method.Visit(block, weights);

        public override bool Receive(string peer, WeightBlock block, ReadOnlySpan<byte> message)
        {
            bool isAccepted = method.Receive(peer, block, message);
            received.Add((block.Tensor, isAccepted));
            return isAccepted;
        }
    }
}
