using System.Runtime.InteropServices;

namespace Dpwa.Simulation.Machines;

/// <summary>The live tensors of a virtual worker.</summary>
internal class VirtualModel : IParameterSet
{
    private readonly IParameterSet? _live;
    private readonly byte[][] _tensors = [];

    /// <summary>Creates tensors of zeros.</summary>
    /// <param name="layout">The names, types and shapes of the tensors.</param>
    public VirtualModel(ParameterLayout layout)
    {
        Layout = layout;
        _tensors = [.. layout.Tensors.Select(t => new byte[t.ByteLength])];
    }

    /// <summary>Uses the tensors of an existing model in place.</summary>
    internal VirtualModel(IParameterSet live)
    {
        Layout = live.Layout;
        _live = live;
    }

    /// <summary>The names, types and shapes of the tensors.</summary>
    public ParameterLayout Layout { get; }

    /// <inheritdoc/>
    public Span<byte> Segment(int index) => _live is null ? _tensors[index] : _live.Segment(index);

    /// <inheritdoc/>
    public void RepairOptimizer() => _live?.RepairOptimizer();

    /// <summary>Returns the values of a float32 tensor.</summary>
    public Span<float> Values(int index = 0) => MemoryMarshal.Cast<byte, float>(Segment(index));
}
