using System.Collections.Immutable;
using Dpwa.Model.Codecs;

namespace Dpwa.Model;

/// <summary>
/// The body of a message while it arrives. The transport fills <see cref="Next"/> and calls <see cref="Advance"/>. Each piece is checked
/// while it is in the cache.
/// </summary>
internal class IncomingPayload : IPayload
{
    /// <summary>The most bytes that are received at a time.</summary>
    public const int Chunk = 256 * 1024;

    private readonly PayloadBuffer _buffer;
    private readonly Action<IncomingPayload>? _return;
    private long _received;
    private int _scanned;
    private int _held;

    internal IncomingPayload(PayloadBuffer buffer, ParameterLayout? layout, Action<IncomingPayload>? giveBack)
    {
        (_buffer, Layout, _return) = (buffer, layout, giveBack);
        Reset();
    }

    /// <inheritdoc/>
    public long Length => _buffer.Length;

    /// <summary>The layout of the parameters; null for a small body.</summary>
    public ParameterLayout? Layout { get; }

    /// <summary>Decodes what arrives, if only the difference from this worker's own model does; otherwise, null.</summary>
    public QuantizedTransfer? QuantizedTransfer { get; set; }

    /// <summary>true until the body is disposed; otherwise, false.</summary>
    public bool IsLeased => Volatile.Read(ref _held) == 1;

    /// <summary>The memory for the next bytes; empty when all have arrived.</summary>
    public Memory<byte> Next =>
        _received == Length ? default
        : QuantizedTransfer is { } differences ? differences.Next
        : this.Piece(_received, Math.Min(Chunk, Length - _received));

    /// <summary>Processes the next <paramref name="count"/> bytes in <see cref="Next"/>.</summary>
    public void Advance(int count)
    {
        _received += QuantizedTransfer?.Decode(count, this) ?? count;
        if (Layout is not null)
            Scan(Layout.Pieces);
    }

    /// <summary>Whether all values that have arrived are finite.</summary>
    public bool IsFinite { get; private set; }

    /// <summary>Takes the parameters from memory instead of a connection.</summary>
    public void Read(IPayload source)
    {
        foreach (Piece piece in Layout!.Pieces)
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

    internal void Reset()
    {
        QuantizedTransfer = null;
        (_received, _scanned, IsFinite, _held) = (0, 0, true, 1);
    }

    /// <summary>Uses a piece that has arrived, while it is in the cache. Returns whether its values are finite.</summary>
    private protected virtual bool Use(Piece piece) => FiniteCopy.IsFinite(piece.In(this), piece.Tensor.Type);

    /// <summary>Takes a piece from memory. Returns whether its values are finite.</summary>
    /// <param name="piece">The piece.</param>
    /// <param name="source">Its values, which another process may change meanwhile.</param>
    private protected virtual bool Read(Piece piece, ReadOnlySpan<byte> source) =>
        FiniteCopy.Copy(source, piece.In(this), piece.Tensor.Type);

    /// <summary>Checks the pieces that have arrived since the last call.</summary>
    private void Scan(ImmutableArray<Piece> pieces)
    {
        for (; IsFinite && _scanned < pieces.Length && pieces[_scanned].End <= _received; _scanned++)
        {
            Piece piece = pieces[_scanned];
            if (QuantizedTransfer is not null && piece.Tensor.IsNeverNegative)
                Quantizer.Limit(piece.In(this));
            IsFinite = Use(piece);
        }
    }
}
