using System.Numerics.Tensors;
using System.Runtime.InteropServices;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Tensors.Staging;

/// <summary>A model on a device. Host memory that was not staged is full of NaNs, so any use of it shows.</summary>
internal class DeviceWorker : FleetWorker, IParameterSet
{
    private readonly byte[][] _host;
    private readonly Random _random;
    private TensorRange[] _loaded = [];

    public DeviceWorker(ParameterLayout layout, int index)
        : base(index)
    {
        Layout = layout;
        _random = new Random(index);
        Device = [.. layout.Tensors.Select(tensor => Normal.Values((int)tensor.Elements, 1))];
        Learned = [.. Device.Select(tensor => new double[tensor.Length])];
        _host = [.. layout.Tensors.Select(tensor => new byte[tensor.ByteLength])];
        foreach (byte[] tensor in _host)
            tensor.AsSpan().Fill(0xFF);
    }

    public ParameterLayout Layout { get; }

    /// <summary>The amount that each step adds to all values.</summary>
    public float Drift { get; set; }

    /// <summary>The width of the uniform noise in a step.</summary>
    public float Noise { get; set; } = 0.002f;

    /// <summary>The share by which each step shrinks all values, including those that it does not learn.</summary>
    public float Decay { get; set; }

    /// <summary>Returns true for the indices in each tensor that steps change.</summary>
    public Func<int, bool> Learns { get; set; } = _ => true;

    /// <summary>The float32 tensors.</summary>
    public float[][] Device { get; }

    /// <summary>The sum of this worker's own steps, without the drift.</summary>
    public double[][] Learned { get; }

    /// <summary>The bytes that have crossed the bus, in both directions.</summary>
    public long StagedBytes { get; protected set; }

    public int OptimizerRepairs { get; private set; }

    /// <summary>Adds noise to one of 16 values, and the drift to all.</summary>
    public override void Learn()
    {
        for (int tensor = 0; tensor < Device.Length; tensor++)
        {
            TensorPrimitives.Multiply(Device[tensor], 1 - Decay, Device[tensor]);
            for (int i = 0; Drift != 0 && i < Device[tensor].Length; i++)
                Device[tensor][i] += Learns(i) ? Drift : 0;
            for (int i = _random.Next(16); i < Device[tensor].Length; i += 16)
            {
                float before = Device[tensor][i];
                Device[tensor][i] += Learns(i) ? Noise * (_random.NextSingle() - 0.5f) : 0;
                Learned[tensor][i] += Device[tensor][i] - before;
            }
        }
    }

    public Span<byte> Segment(int index) => _host[index];

    public virtual void Synchronize()
    {
    }

    public virtual void Load(ReadOnlySpan<TensorRange> ranges)
    {
        foreach (TensorRange range in _loaded)
            OnHost(range).Fill(0xFF);
        _loaded = [.. ranges];
        foreach (TensorRange range in ranges)
        {
            OnDevice(range).CopyTo(OnHost(range));
            StagedBytes += range.Length;
        }
    }

    public void RepairOptimizer() => OptimizerRepairs++;

    public void Store(ReadOnlySpan<TensorRange> ranges)
    {
        foreach (TensorRange range in ranges)
        {
            OnHost(range).CopyTo(OnDevice(range));
            StagedBytes += range.Length;
        }
    }

    private Span<byte> OnHost(TensorRange range) => _host[range.Tensor].AsSpan(range.Start, range.Length);

    protected Span<byte> OnDevice(TensorRange range) =>
         MemoryMarshal.AsBytes(Device[range.Tensor].AsSpan()).Slice(range.Start, range.Length);
}
