namespace Dpwa.Model;

/// <summary>
/// The body of a message that is being received. A codec fills its memory, and each piece is checked while it is in the CPU
/// cache.
/// </summary>
internal class IncomingPayload : IPayload
{
    private readonly IPayload _memory;
    private int _nextPiece, _endPiece;
    private int _held;

    /// <summary>Creates a body that takes over the lease of <paramref name="memory"/>.</summary>
    public IncomingPayload(IPayload memory, ParameterLayout? layout) => (_memory, Layout) = (memory, layout);

    /// <inheritdoc/>
    public long Length => _memory.Length;

    /// <summary>The memory that the body fills: for parameters, a snapshot that is not published.</summary>
    public IPayload Memory => _memory;

    /// <summary>The layout of the parameters; null for a small body.</summary>
    public ParameterLayout? Layout { get; }

    /// <summary>The part that arrives. The rest of the memory is undefined.</summary>
    public ModelRange Range { get; private set; }

    /// <summary>true until the body is disposed; otherwise, false.</summary>
    public bool IsLeased => Volatile.Read(ref _held) == 1;

    /// <summary>Whether all values that have arrived are finite.</summary>
    public bool IsFinite { get; private set; }

    /// <summary>Returns memory for a small body.</summary>
    public static IncomingPayload Small(long length) =>
        new IncomingPayload(new BytesPayload(new byte[length]), layout: null).Expect(ModelRange.OfBytes(0, length));

    /// <summary>Prepares for the next body, or for another part of it.</summary>
    public IncomingPayload Expect(ModelRange range)
    {
        (Range, IsFinite, _held) = (range, true, 1);
        (_nextPiece, _endPiece) = Layout is null ? (0, 0) : (Layout.FirstPieceOf(range.FirstBlock), Layout.FirstPieceOf(range.EndBlock));
        return this;
    }

    /// <summary>Processes the pieces that are complete, now that the memory is filled up to an offset.</summary>
    public void ArrivedUntil(long offset)
    {
        for (; IsFinite && _nextPiece < _endPiece && Layout!.Pieces[_nextPiece].End <= offset; _nextPiece++)
            IsFinite = Use(Layout.Pieces[_nextPiece]);
    }

    /// <summary>Takes the parameters from memory instead of a connection.</summary>
    public void Read(IPayload source)
    {
        foreach (Piece piece in Range.PiecesOf(Layout!))
            IsFinite &= Read(piece, piece.In(source));
        FiniteCopy.Fence();
    }

    /// <inheritdoc/>
    public Memory<byte> Slice(long offset, long length) => _memory.Slice(offset, length);

    /// <summary>Releases the memory for the next body.</summary>
    public void Dispose()
    {
        if (Interlocked.Exchange(ref _held, 0) == 1)
            Release();
        GC.SuppressFinalize(this);
    }

    /// <summary>Ends the leases of the body.</summary>
    private protected virtual void Release() => _memory.Dispose();

    /// <summary>Uses a piece that has arrived, while it is in the cache. Returns true if its values are finite.</summary>
    private protected virtual bool Use(Piece piece) => FiniteCopy.IsFinite(piece.In(this), piece.Tensor.Type);

    /// <summary>Takes a piece from memory. Returns true if its values are finite.</summary>
    /// <param name="piece">The piece.</param>
    /// <param name="source">Its values, which another process may change meanwhile.</param>
    private protected virtual bool Read(Piece piece, ReadOnlySpan<byte> source) =>
        FiniteCopy.Copy(source, piece.In(this), piece.Tensor.Type);
}
