namespace Dpwa.Model;

/// <summary>
/// The body of a message while it arrives. A codec fills its memory, and each piece is checked while it is in the cache.
/// </summary>
internal class IncomingPayload : IPayload
{
    private readonly PayloadBuffer _buffer;
    private readonly Action<IncomingPayload>? _return;
    private int _nextPiece;
    private int _held;

    internal IncomingPayload(PayloadBuffer buffer, ParameterLayout? layout, Action<IncomingPayload>? giveBack)
    {
        (_buffer, Layout, _return) = (buffer, layout, giveBack);
        Reset(layout?.Range(withOptimizerState: true) ?? new(0, 0, 0, buffer.Length));
    }

    /// <inheritdoc/>
    public long Length => _buffer.Length;

    /// <summary>The layout of the parameters; null for a small body.</summary>
    public ParameterLayout? Layout { get; }

    /// <summary>The part that arrives. The rest of the memory is undefined.</summary>
    public ModelRange Range { get; private protected set; }

    /// <summary>true until the body is disposed; otherwise, false.</summary>
    public bool IsLeased => Volatile.Read(ref _held) == 1;

    /// <summary>Whether all values that have arrived are finite.</summary>
    public bool IsFinite { get; private set; }

    /// <summary>Processes the pieces that are complete, now that the memory is filled up to an offset.</summary>
    public void ArrivedUntil(long offset)
    {
        for (; IsFinite && _nextPiece < Range.EndPiece && Layout!.Pieces[_nextPiece].End <= offset; _nextPiece++)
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
    public Memory<byte> Segment(int index) => _buffer.Segment(index);

    /// <summary>Releases the memory for the next body.</summary>
    public void Dispose()
    {
        if (Interlocked.Exchange(ref _held, 0) == 1)
            _return?.Invoke(this);
        GC.SuppressFinalize(this);
    }

    /// <summary>Prepares for the next body.</summary>
    internal void Reset(ModelRange range) => (Range, _nextPiece, IsFinite, _held) = (range, range.FirstPiece, true, 1);

    /// <summary>Uses a piece that has arrived, while it is in the cache. Returns whether its values are finite.</summary>
    private protected virtual bool Use(Piece piece) => FiniteCopy.IsFinite(piece.In(this), piece.Tensor.Type);

    /// <summary>Takes a piece from memory. Returns whether its values are finite.</summary>
    /// <param name="piece">The piece.</param>
    /// <param name="source">Its values, which another process may change meanwhile.</param>
    private protected virtual bool Read(Piece piece, ReadOnlySpan<byte> source) =>
        FiniteCopy.Copy(source, piece.In(this), piece.Tensor.Type);
}
