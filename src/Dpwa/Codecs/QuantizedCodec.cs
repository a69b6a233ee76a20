using System.Runtime.InteropServices;
using Dpwa.Model;

namespace Dpwa.Codecs;

/// <summary>Sends only the quantized difference of two models, in 4 bits a value; see <see cref="Quantizer"/>.</summary>
internal sealed class QuantizedCodec : ICodec
{
    private const int BlocksInChunk = 500;

    private readonly byte[] _outgoing = GC.AllocateArray<byte>(BlocksInChunk * Quantizer.EncodedBlock, pinned: true);
    private readonly byte[] _incoming = GC.AllocateArray<byte>(BlocksInChunk * Quantizer.EncodedBlock, pinned: true);
    private readonly Block[] _blocks;
    private readonly byte[] _proposed, _scales, _learned;
    private Snapshot _own = null!;
    private IncomingPayload _theirs = null!;
    private uint _seed;

    // Indices of blocks.
    private int _first, _end, _sent, _received;
    private int _filled;

    /// <param name="layout">The layout of the model.</param>
    public QuantizedCodec(ParameterLayout layout)
    {
        _blocks = [.. BlocksOf(layout)];
        (_proposed, _scales, _learned) = (new byte[_blocks.Length], new byte[_blocks.Length], new byte[_blocks.Length]);
        (OwnScales, PeerScales) = (new(_proposed), ReceiveBuffers.Small(_proposed.Length));
    }

    /// <summary>The scales that this worker proposes, one for each block.</summary>
    public BytesPayload OwnScales { get; }

    /// <summary>The memory for the scales of the peer.</summary>
    public IncomingPayload PeerScales { get; }

    /// <summary>Whether a difference was so large that the next exchange should be a raw one.</summary>
    public bool HasOverflowed { get; private set; }

    /// <summary>The scales for the next exchange, once the peer's model has arrived.</summary>
    public ReadOnlySpan<byte> Learned => _learned;

    /// <inheritdoc/>
    public long EncodedLength => (long)(_end - _first) * Quantizer.EncodedBlock;

    /// <inheritdoc/>
    public Memory<byte> Input => _incoming.AsMemory(_filled, Math.Min(BlocksInChunk, _end - _received) * Quantizer.EncodedBlock - _filled);

    /// <summary>Returns true if a model can be quantized, because all of its tensors are float32; otherwise, false.</summary>
    public static bool Supports(ParameterLayout layout) => layout.Tensors.All(tensor => tensor.Type == ElementType.Float32);

    /// <summary>Returns the scales of a worker that has not exchanged a difference yet.</summary>
    public static byte[] FirstScales(ParameterLayout layout)
    {
        byte[] scales = new byte[BlocksOf(layout).Count()];
        scales.AsSpan().Fill(Quantizer.FirstScale);
        return scales;
    }

    /// <summary>
    /// Proposes the scales that probably fit a peer: those that fitted it last, or almost those that have just fitted another one, if they
    /// are larger. Differences grow and shrink with the learning rate, and some peers are always further away, for example stragglers.
    /// </summary>
    public void Propose(ReadOnlySpan<byte> ofPeer, ReadOnlySpan<byte> ofLast)
    {
        const int almost = 2;
        for (int i = 0; i < _proposed.Length; i++)
            _proposed[i] = (byte)Math.Max(ofPeer[i], ofLast[i] - almost);
        PeerScales.Reset(PeerScales.Range);
    }

    /// <summary>Begins a transfer, once both sides have proposed their scales.</summary>
    /// <param name="own">This worker's state, which the peer gets.</param>
    /// <param name="theirs">The memory for the peer's values. Its range is the part that crosses.</param>
    /// <param name="seed">A number that both sides know.</param>
    public void Begin(Snapshot own, IncomingPayload theirs, uint seed)
    {
        (_own, _theirs, _seed, _filled, HasOverflowed) = (own, theirs, seed, 0, false);
        (_first, _end) = (BlockAt(theirs.Range.Start), BlockAt(theirs.Range.End));
        _sent = _received = _first;
        _proposed.CopyTo(_learned);
        ReadOnlySpan<byte> peerScales = PeerScales.Segment(0).Span;
        for (int i = _first; i < _end; i++)
            _scales[i] = Quantizer.Agreed(_proposed[i], peerScales[i]);
    }

    /// <inheritdoc/>
    public ReadOnlyMemory<byte> Encode()
    {
        int count = Math.Min(BlocksInChunk, _end - _sent);
        for (int i = 0; i < count; i++, _sent++)
        {
            Span<byte> to = _outgoing.AsSpan(i * Quantizer.EncodedBlock, Quantizer.EncodedBlock);
            Quantizer.Encode(_blocks[_sent].In(_own), _scales[_sent], _seed, _sent, to);
        }

        return _outgoing.AsMemory(0, count * Quantizer.EncodedBlock);
    }

    /// <inheritdoc/>
    public void Decode(int count)
    {
        _filled += count;
        if (!Input.IsEmpty)
            return;
        for (int at = 0; at < _filled; at += Quantizer.EncodedBlock, _received++)
        {
            Block block = _blocks[_received];
            Span<float> values = block.In(_theirs);
            _learned[_received] =
                Quantizer.Decode(_incoming.AsSpan(at), block.In(_own), _scales[_received], _seed, _received, values, out bool isTooLarge);
            if (block.IsNeverNegative)
                Quantizer.Limit(MemoryMarshal.AsBytes(values));

            // Momentum changes so quickly that a peer's may be many times as large. A worker that keeps its own loses nothing.
            HasOverflowed |= isTooLarge && !block.IsOptimizerState;
        }

        _filled = 0;
        _theirs.ArrivedUntil(_received < _end ? _blocks[_received].Start : _theirs.Range.End);
    }

    /// <summary>Each tensor begins a new block, because one scale suits only values that change alike.</summary>
    private static IEnumerable<Block> BlocksOf(ParameterLayout layout)
    {
        const int maxLength = Quantizer.Block * sizeof(float);
        foreach (Piece piece in layout.Pieces)
        {
            (bool isOptimizerState, bool isNeverNegative) = (piece.Tensor.IsOptimizerState, piece.Tensor.IsNeverNegative);
            for (int done = 0; done < piece.Length; done += maxLength)
                yield return new(piece.Offset + done, Math.Min(maxLength, piece.Length - done), isOptimizerState, isNeverNegative);
        }
    }

    /// <summary>Returns the index of the block that starts at an offset, or the number of blocks at the end of the payload.</summary>
    private int BlockAt(long offset) => _blocks.AsSpan().BinarySearch(new Position(offset)) is var index and >= 0 ? index : _blocks.Length;

    private readonly record struct Block(long Start, int Length, bool IsOptimizerState, bool IsNeverNegative)
    {
        public Span<float> In(IPayload payload) => MemoryMarshal.Cast<byte, float>(payload.Piece(Start, Length).Span);
    }

    private readonly record struct Position(long Offset) : IComparable<Block>
    {
        public int CompareTo(Block other) => Offset.CompareTo(other.Start);
    }
}
