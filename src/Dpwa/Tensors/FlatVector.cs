namespace Dpwa.Tensors;

/// <summary>The vector that a program passes with each call, as a parameter set. Its memory is lent for that call only.</summary>
/// <param name="bind">Called with this object in the first call, when the layout becomes known.</param>
internal sealed unsafe class FlatVector(Action<IParameterSet> bind) : IParameterSet
{
    private nint _values;
    private ParameterLayout? _layout;

    public ParameterLayout Layout => _layout ?? throw new InvalidOperationException("No vector has been passed yet.");

    /// <summary>Whether a vector has been passed.</summary>
    public bool HasLayout => _layout is not null;

    public Span<byte> Segment(int index) => _values == 0
        ? throw new InvalidOperationException("The parameter vector can be used only during the call that passed it.")
        : new((byte*)_values + Layout.Offset(index), checked((int)Layout.Tensors[index].ByteLength));

    /// <summary>Lends pinned memory until the result is disposed.</summary>
    /// <exception cref="ArgumentException">The vector is empty, or its length has changed.</exception>
    /// <exception cref="InvalidOperationException">Another thread has lent a vector.</exception>
    public Loan Lend(float* parameters, int length)
    {
        if (length == 0)
            throw new ArgumentException("The parameter vector is empty.", nameof(parameters));
        if (_layout is not null && _layout.Elements != length)
            throw new ArgumentException(
                $"The vector has {length} parameters; the previous call had {_layout.Elements}.", nameof(parameters));
        if (Interlocked.CompareExchange(ref _values, (nint)parameters, 0) != 0)
            throw new InvalidOperationException(
                "Another thread is already in UpdateSend or UpdateWait. Use a connection from one thread at a time.");

        try
        {
            if (_layout is null)
            {
                _layout = ParameterLayout.Flat(length);
                bind(this);
            }

            return new(this);
        }
        catch
        {
            _values = 0;
            _layout = null;
            throw;
        }
    }

    /// <summary>The time for which a vector is lent.</summary>
    internal readonly struct Loan(FlatVector vector) : IDisposable
    {
        public void Dispose() => Volatile.Write(ref vector._values, 0);
    }
}
