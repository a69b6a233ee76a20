using System.Runtime.InteropServices;
using Dpwa.Model;

namespace Dpwa.Model.Codecs;

/// <summary>
/// An exchange in which only the difference of the two models crosses (<see cref="Quantizer"/>). Both are encoded and decoded piece
/// by piece, while they are sent and received.
/// </summary>
internal sealed class QuantizedTransfer
{
    private const int BlocksInPiece = 500;

    private readonly byte[] _outgoing = GC.AllocateArray<byte>(BlocksInPiece * Quantizer.EncodedBlock, pinned: true);
    private readonly byte[] _incoming = GC.AllocateArray<byte>(BlocksInPiece * Quantizer.EncodedBlock, pinned: true);
    private readonly (long Start, int Length, bool IsMoment)[] _blocks;

    /// <summary>The indices of all blocks that may cross, and of those without an optimizer's moments.</summary>
    private readonly int[] _all, _parameters;
    private readonly byte[] _mine, _scales, _next;
    private Snapshot _own = null!;
    private uint _seed;
    private int[] _crossing = [];
    private int _sent, _received, _filled, _done;

    /// <param name="layout">The layout of the model.</param>
    public QuantizedTransfer(ParameterLayout layout)
    {
        _blocks = [.. Blocks(layout)];
        (_mine, _scales, _next) = (new byte[_blocks.Length], new byte[_blocks.Length], new byte[_blocks.Length]);
        (Mine, Theirs) = (new(_mine), ReceiveBuffers.Small(_mine.Length));
        _parameters = [.. Enumerable.Range(0, _blocks.Length).Where(block => !_blocks[block].IsMoment)];

        // Adam divides one moment by the root of the other. If each is rounded on its own, a step can become thousands of times too large.
        bool canMomentsCross = !layout.Pieces.Any(piece => piece is { IsMoment: true, Tensor.IsNeverNegative: true });
        _all = canMomentsCross ? [.. Enumerable.Range(0, _blocks.Length)] : _parameters;
    }

    /// <summary>Whether all tensors of a model are float32. Others are always sent whole.</summary>
    public static bool Fit(ParameterLayout layout) => layout.Tensors.All(tensor => tensor.Type == ElementType.Float32);

    /// <summary>Returns the scales of a worker that has not exchanged a difference yet.</summary>
    public static byte[] FirstScales(ParameterLayout layout)
    {
        byte[] scales = new byte[Blocks(layout).Count()];
        scales.AsSpan().Fill(Quantizer.FirstScale);
        return scales;
    }

    /// <summary>The scales that this worker proposes, one for each block.</summary>
    public BytesPayload Mine { get; }

    /// <summary>The memory for those of the peer.</summary>
    public IncomingPayload Theirs { get; }

    /// <summary>The number of bytes that cross in each direction.</summary>
    public long ByteLength => (long)_crossing.Length * Quantizer.EncodedBlock;

    /// <summary>Whether a difference was so large that this worker should exchange a whole model next.</summary>
    public bool AreTooLarge { get; private set; }

    /// <summary>The scales for the next exchange, once the peer's model has arrived.</summary>
    public ReadOnlySpan<byte> Learned => _next;

    /// <summary>The memory for the next bytes of the peer; empty when all have arrived.</summary>
    public Memory<byte> Next =>
        _incoming.AsMemory(_filled, Math.Min(BlocksInPiece, _crossing.Length - _received) * Quantizer.EncodedBlock - _filled);

    /// <summary>
    /// Proposes the scales that probably fit a peer: those that fitted it last, or almost those that have just fitted another one, if they
    /// are larger. Differences grow and shrink with the learning rate, and some peers are always further away, for example slow ones.
    /// </summary>
    public void Propose(ReadOnlySpan<byte> ofPeer, ReadOnlySpan<byte> ofLast)
    {
        const int almost = 2;
        for (int i = 0; i < _mine.Length; i++)
            _mine[i] = (byte)Math.Max(ofPeer[i], ofLast[i] - almost);
        Theirs.Reset();
    }

    /// <summary>Begins an exchange, once both have proposed their scales.</summary>
    /// <param name="own">This worker's state, which the peer gets.</param>
    /// <param name="seed">A number that both sides know.</param>
    /// <param name="withMoments">Whether the moments of an optimizer cross, too, if they can. Otherwise, each side keeps its own.</param>
    public void Begin(Snapshot own, uint seed, bool withMoments)
    {
        (_own, _seed, _sent, _received, _filled, _done, AreTooLarge) = (own, seed, 0, 0, 0, 0, false);
        _crossing = withMoments ? _all : _parameters;
        _mine.CopyTo(_next);
        ReadOnlySpan<byte> theirs = Theirs.Segment(0).Span;
        for (int i = 0; i < _scales.Length; i++)
            _scales[i] = Quantizer.Agreed(_mine[i], theirs[i]);
    }

    /// <summary>Returns the next bytes for the peer, which are valid until the next call; empty at the end.</summary>
    public ReadOnlyMemory<byte> Encode()
    {
        int count = Math.Min(BlocksInPiece, _crossing.Length - _sent);
        for (int i = 0; i < count; i++)
        {
            int block = _crossing[_sent++];
            Span<byte> to = _outgoing.AsSpan(i * Quantizer.EncodedBlock, Quantizer.EncodedBlock);
            Quantizer.Encode(Own(block), _scales[block], _seed, block, to);
        }

        return _outgoing.AsMemory(0, count * Quantizer.EncodedBlock);
    }

    /// <summary>
    /// Processes the next bytes in <see cref="Next"/>: writes the peer's values into its payload. Returns the number of bytes that are new
    /// there.
    /// </summary>
    public long Decode(int count, IPayload theirs)
    {
        _filled += count;
        if (Next.Length > 0)
            return 0;
        long start = _blocks[_done].Start;
        for (int at = 0; at < _filled; at += Quantizer.EncodedBlock, _done++)
        {
            int block = _crossing[_received++];
            KeepUntil(block, theirs);
            Span<byte> to = theirs.Piece(_blocks[block].Start, _blocks[block].Length).Span;
            _next[block] = Quantizer.Decode(
                _incoming.AsSpan(at),
                Own(block),
                _scales[block],
                _seed,
                block,
                MemoryMarshal.Cast<byte, float>(to),
                out bool isTooLarge);

            // Moments change so quickly that a peer's may be many times as large. A worker that keeps its own ones loses nothing.
            AreTooLarge |= isTooLarge && !_blocks[block].IsMoment;
        }

        _filled = 0;
        KeepUntil(_received < _crossing.Length ? _crossing[_received] : _blocks.Length, theirs);
        return (_done < _blocks.Length ? _blocks[_done].Start : theirs.Length) - start;
    }

    /// <summary>Uses this worker's own values for the blocks that do not cross.</summary>
    private void KeepUntil(int block, IPayload theirs)
    {
        for (; _done < block; _done++)
            MemoryMarshal.AsBytes(Own(_done)).CopyTo(theirs.Piece(_blocks[_done].Start, _blocks[_done].Length).Span);
    }

    /// <summary>
    /// Returns the place of each block in a payload, in bytes. Each tensor begins a new one, because a step suits only values that change
    /// alike.
    /// </summary>
    private static IEnumerable<(long Start, int Length, bool IsMoment)> Blocks(ParameterLayout layout)
    {
        const int most = Quantizer.Block * sizeof(float);
        foreach (Piece piece in layout.Pieces)
        {
            for (int done = 0; done < piece.Length; done += most)
                yield return (piece.Offset + done, Math.Min(most, piece.Length - done), piece.IsMoment);
        }
    }

    private ReadOnlySpan<float> Own(int block) =>
        MemoryMarshal.Cast<byte, float>(_own.Piece(_blocks[block].Start, _blocks[block].Length).Span);
}
