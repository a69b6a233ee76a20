using Dpwa.Tensors;
using Dpwa.Transport.Wire;

namespace Dpwa.Replication;

/// <summary>A peer's parameters while they are being received. Each piece is checked while it is in the CPU cache.</summary>
/// <remarks>
/// The receiver calls <see cref="Expect"/> with the range that will arrive. A connection then writes into the memory
/// and reports its progress with <see cref="ArrivedUntil"/>, so that each complete piece is checked for NaNs and
/// infinities at once. <see cref="StreamingAverage"/> overrides that check to average the piece too. The object can be
/// reused, but receives only one body at a time.
/// </remarks>
/// <param name="memory">The memory that they fill. This object takes over its lease.</param>
internal class IncomingPayload(Snapshot memory) : IPayloadSink, IDisposable
{
    /// <summary>The number of pieces of <see cref="Range"/> that have been used.</summary>
    private int _usedPieces;

    /// <summary>1 from <see cref="Expect"/> until the first <see cref="Dispose"/>, which ends the leases; otherwise, 0.</summary>
    private int _held;

    /// <inheritdoc/>
    public long Length => memory.Length;

    /// <summary>The memory that the parameters fill: a snapshot that is not published.</summary>
    public Snapshot Memory => memory;

    /// <summary>The part that arrives. The rest of the memory is undefined.</summary>
    public ByteRange Range { get; private set; }

    /// <summary>Whether all values that have arrived are finite.</summary>
    public bool IsFinite { get; private set; }

    /// <summary>Prepares for the next body, or for another part of it.</summary>
    public IncomingPayload Expect(ByteRange range)
    {
        Range = range;
        IsFinite = true;
        _usedPieces = 0;
        _held = 1;
        return this;
    }

    /// <summary>Processes the pieces that are complete, now that the memory is filled up to an offset.</summary>
    public void ArrivedUntil(long offset)
    {
        ReadOnlySpan<Piece> pieces = memory.Layout.PiecesOf(Range);
        while (IsFinite && _usedPieces < pieces.Length)
        {
            Piece piece = pieces[_usedPieces].Within(Range);
            if (piece.End > offset)
                break;
            IsFinite = Use(piece);
            _usedPieces++;
        }
    }

    /// <summary>Takes the parameters from memory instead of a connection.</summary>
    public void Read(IPayload source)
    {
        foreach (ref readonly Piece whole in memory.Layout.PiecesOf(Range))
        {
            Piece piece = whole.Within(Range);
            IsFinite &= Read(piece, piece.In(source));
        }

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
