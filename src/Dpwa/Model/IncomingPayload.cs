namespace Dpwa.Model;

/// <summary>The body of a message that is being received. Each piece is checked while it is in the CPU cache.</summary>
/// <param name="memory">The memory that the body fills. The body takes over its lease.</param>
/// <param name="layout">The layout of the parameters; null for a small body.</param>
internal class IncomingPayload(IPayload memory, ParameterLayout? layout) : IPayload
{
    /// <summary>The number of pieces of <see cref="Range"/> that have been used.</summary>
    private int _used;

    private int _held;

    /// <inheritdoc/>
    public long Length => memory.Length;

    /// <summary>The memory that the body fills: for parameters, a snapshot that is not published.</summary>
    public IPayload Memory => memory;

    /// <summary>The part that arrives. The rest of the memory is undefined.</summary>
    public ModelRange Range { get; private set; }

    /// <summary>Whether all values that have arrived are finite.</summary>
    public bool IsFinite { get; private set; }

    /// <summary>Returns memory for a small body.</summary>
    public static IncomingPayload Small(long length) =>
        new IncomingPayload(new BytesPayload(new byte[length]), layout: null).Expect(new(0, length));

    /// <summary>Prepares for the next body, or for another part of it.</summary>
    public IncomingPayload Expect(ModelRange range)
    {
        (Range, IsFinite, _used, _held) = (range, true, 0, 1);
        return this;
    }

    /// <summary>Processes the pieces that are complete, now that the memory is filled up to an offset.</summary>
    public void ArrivedUntil(long offset)
    {
        ReadOnlySpan<Piece> pieces = layout is null ? [] : layout.PiecesOf(Range);
        for (; IsFinite && _used < pieces.Length && pieces[_used].Within(Range) is var piece && piece.End <= offset; _used++)
            IsFinite = Use(piece);
    }

    /// <summary>Takes the parameters from memory instead of a connection.</summary>
    public void Read(IPayload source)
    {
        foreach (Piece piece in layout!.PiecesOf(Range))
            IsFinite &= Read(piece.Within(Range), piece.Within(Range).In(source));
        FiniteCopy.Fence();
    }

    /// <inheritdoc/>
    public Memory<byte> Slice(long offset, long length) => memory.Slice(offset, length);

    /// <summary>Releases the memory for the next body.</summary>
    public void Dispose()
    {
        if (Interlocked.Exchange(ref _held, 0) == 1)
            Release();
        GC.SuppressFinalize(this);
    }

    /// <summary>Ends the leases of the body.</summary>
    private protected virtual void Release() => memory.Dispose();

    /// <summary>Uses a piece that has arrived, while it is in the cache. Returns true if its values are finite.</summary>
    private protected virtual bool Use(Piece piece) => FiniteCopy.IsFinite(piece.In(this), piece.Tensor.Type);

    /// <summary>Takes a piece from memory. Returns true if its values are finite.</summary>
    /// <param name="piece">The piece.</param>
    /// <param name="source">Its values, which another process may change meanwhile.</param>
    private protected virtual bool Read(Piece piece, ReadOnlySpan<byte> source) =>
        FiniteCopy.Copy(source, piece.In(this), piece.Tensor.Type);
}
