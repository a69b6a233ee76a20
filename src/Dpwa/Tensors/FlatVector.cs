namespace Dpwa.Tensors;

/// <summary>
/// The vector that the caller passes with each call, split into the tensors of its layout. Its memory is pinned for that
/// call.
/// </summary>
internal sealed unsafe class FlatVector : IParameterSet
{
    private float* _values;
    private ParameterLayout? _layout;

    public ParameterLayout Layout => _layout ?? throw new InvalidOperationException("No vector has been passed yet.");

    public Span<byte> Segment(int index) => _values is null
        ? throw new InvalidOperationException("The parameter vector can be used only during the call that passed it.")
        : new((byte*)_values + Layout.Offset(index), checked((int)Layout.Tensors[index].ByteLength));

    /// <summary>Sets the memory for one call.</summary>
    /// <exception cref="ArgumentException">The vector is empty, or its length has changed.</exception>
    public void Use(float* parameters, int length)
    {
        if (length == 0)
            throw new ArgumentException("The parameter vector is empty.", nameof(parameters));
        _layout ??= ParameterLayout.Flat(length);
        if (_layout.Elements != length)
            throw new ArgumentException(
                $"The vector has {length} parameters; the previous call had {_layout.Elements}.", nameof(parameters));
        _values = parameters;
    }

    /// <summary>Forgets the memory after a call.</summary>
    public void Release() => _values = null;
}
