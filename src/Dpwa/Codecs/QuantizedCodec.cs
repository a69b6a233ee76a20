using System.Numerics.Tensors;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Dpwa.Model;

namespace Dpwa.Codecs;

/// <summary>Sends only the quantized difference of two models, in 4 bits a value of any type; see <see cref="Quantizer"/>.</summary>
internal sealed class QuantizedCodec : ICodec
{
    private const int Chunk = 64 * 1024;

    private readonly byte[] _outgoing, _incoming, _proposed, _scales, _learned;
    private readonly ParameterLayout _layout;
    private readonly QuantizedLayout _groups;
    private Snapshot _own = null!;
    private IncomingPayload _theirs = null!;
    private uint _seed;
    private Cursor _sent, _received;

    /// <summary>The bytes that have not arrived yet, and those that wait in the buffer for the rest of their group.</summary>
    private long _missing;
    private int _filled;

    /// <param name="layout">The layout of the model.</param>
    public QuantizedCodec(ParameterLayout layout)
    {
        (_layout, _groups) = (layout, QuantizedLayout.Of(layout));
        int chunk = (int)Math.Min(Chunk, _groups.BytesOf(layout.Whole));
        (_outgoing, _incoming) = (GC.AllocateArray<byte>(chunk, pinned: true), GC.AllocateArray<byte>(chunk, pinned: true));
        (_proposed, _scales, _learned) = (new byte[_groups.Count], new byte[_groups.Count], new byte[_groups.Count]);
        (OwnScales, PeerScales) = (new(_proposed), IncomingPayload.Small(_proposed.Length));
    }

    /// <summary>The scales that this worker proposes, one for each group.</summary>
    public BytesPayload OwnScales { get; }

    /// <summary>The buffer for the peer's scales. Its range selects the groups that are exchanged.</summary>
    public IncomingPayload PeerScales { get; }

    /// <summary>The indices of the groups that are exchanged.</summary>
    public Range Groups { get; private set; }

    /// <summary>The worst fit of a group of the model.</summary>
    public Fit Fit { get; private set; }

    /// <summary>The scales of the groups in this exchange.</summary>
    public ReadOnlySpan<byte> Agreed => _scales.AsSpan(Groups);

    /// <summary>The scales of the groups for their next exchange, once the peer's have arrived.</summary>
    public ReadOnlySpan<byte> Learned => _learned.AsSpan(Groups);

    /// <inheritdoc/>
    public long EncodedLength { get; private set; }

    /// <inheritdoc/>
    public Memory<byte> Input => _incoming.AsMemory(_filled, (int)Math.Min(_incoming.Length - _filled, _missing));

    /// <summary>Returns the scales of a worker that has not exchanged a difference yet.</summary>
    public static byte[] FirstScales(ParameterLayout layout)
    {
        byte[] scales = new byte[QuantizedLayout.Of(layout).Count];
        scales.AsSpan().Fill(Quantizer.FirstScale);
        return scales;
    }

    /// <summary>
    /// Proposes a scale for each group: the one last used with this peer, or a little less than the one last used with any
    /// peer, whichever is larger. Differences change with the learning rate, and some peers, such as stragglers, are always
    /// further away.
    /// </summary>
    public void Propose(ModelRange range, ReadOnlySpan<byte> ofPeer, ReadOnlySpan<byte> ofLast)
    {
        const int almost = 2;
        Groups = _groups.GroupsOf(range);
        for (int i = Groups.Start.Value; i < Groups.End.Value; i++)
            _proposed[i] = (byte)Math.Max(ofPeer[i], ofLast[i] - almost);
        PeerScales.Expect(ModelRange.OfBytes(Groups.Start.Value, Groups.End.Value));
    }

    /// <summary>Raises the proposed scales by <paramref name="headroom"/>, as far as the magnitude of each group allows.</summary>
    [SkipLocalsInit]
    public void Raise(Snapshot own, ModelRange range, int headroom)
    {
        Span<float> buffer = stackalloc float[Quantizer.Group];
        for (Cursor at = StartOf(range); TryPeek(at, int.MaxValue, out Piece group, out _); at = After(at, group))
        {
            float size = Math.Abs(TensorPrimitives.MaxMagnitude(NarrowTypes.AsFloats(group.In(own), group.Tensor.Type, buffer)));
            _proposed[at.Group] = Quantizer.Raised(_proposed[at.Group], headroom, size);
        }
    }

    /// <summary>Starts a transfer, once both sides have proposed their scales.</summary>
    /// <param name="own">The snapshot that is sent to the peer.</param>
    /// <param name="theirs">The buffer for the peer's values. Its range selects the part that is exchanged.</param>
    /// <param name="seed">A number that both sides know.</param>
    public void Begin(Snapshot own, IncomingPayload theirs, uint seed)
    {
        (_own, _theirs, _seed, _filled, Fit) = (own, theirs, seed, 0, Fit.Fits);
        _missing = EncodedLength = _groups.BytesOf(theirs.Range);
        _sent = _received = StartOf(theirs.Range);
        ReadOnlySpan<byte> peerScales = PeerScales.AsSpan();
        for (int i = Groups.Start.Value; i < Groups.End.Value; i++)
            _scales[i] = Quantizer.Agreed(_proposed[i], peerScales[i]);
    }

    /// <inheritdoc/>
    [SkipLocalsInit]
    public ReadOnlyMemory<byte> Encode()
    {
        Span<float> buffer = stackalloc float[Quantizer.Group];
        int filled = 0;
        for (; TryPeek(_sent, _outgoing.Length - filled, out Piece group, out int length); filled += length)
        {
            ReadOnlySpan<float> values = NarrowTypes.AsFloats(group.In(_own), group.Tensor.Type, buffer);
            Quantizer.Encode(values, _scales[_sent.Group], _seed, _sent.Group, _outgoing.AsSpan(filled, length));
            _sent = After(_sent, group);
        }

        return _outgoing.AsMemory(0, filled);
    }

    /// <inheritdoc/>
    public void Decode(int count)
    {
        (_filled, _missing) = (_filled + count, _missing - count);
        int done = 0;
        for (; TryPeek(_received, _filled - done, out Piece group, out int length); done += length)
        {
            DecodeGroup(_incoming.AsSpan(done, length), group, _received.Group);
            _received = After(_received, group);
            _theirs.ArrivedUntil(group.End);
        }

        _incoming.AsSpan(done, _filled -= done).CopyTo(_incoming);
    }

    /// <summary>Reconstructs the peer's values as this worker's values plus the quantized difference.</summary>
    [SkipLocalsInit]
    private void DecodeGroup(ReadOnlySpan<byte> encoded, in Piece group, int index)
    {
        ElementType type = group.Tensor.Type;
        ReadOnlySpan<float> own = NarrowTypes.AsFloats(group.In(_own), type, stackalloc float[Quantizer.Group]);
        Span<float> difference = (stackalloc float[Quantizer.Group])[..own.Length];
        _learned[index] = Quantizer.Decode(encoded, own, type, _scales[index], _seed, index, difference, out Fit fit);
        Fit = fit > Fit ? fit : Fit;
        Span<byte> theirs = group.In(_theirs);
        if (type == ElementType.Float64)
        {
            Span<double> wide = MemoryMarshal.Cast<byte, double>(theirs);
            TensorPrimitives.ConvertTruncating<float, double>(difference, wide);
            TensorPrimitives.Add(MemoryMarshal.Cast<byte, double>(group.In(_own)), wide, wide);
            if (group.Tensor.IsNeverNegative)
                TensorPrimitives.Max(wide, 0, wide);
            return;
        }

        Span<float> values = type == ElementType.Float32 ? MemoryMarshal.Cast<byte, float>(theirs) : difference;
        TensorPrimitives.Add(own, difference, values);
        if (group.Tensor.IsNeverNegative)
            TensorPrimitives.Max(values, 0, values);
        if (type != ElementType.Float32)
            NarrowTypes.Narrow(type, values, theirs);
    }

    /// <summary>
    /// Gets the next group and its encoded length. Returns false at the end, or if the length exceeds
    /// <paramref name="bytes"/>.
    /// </summary>
    private bool TryPeek(in Cursor at, int bytes, out Piece group, out int length)
    {
        (group, length) = (default, 0);
        if (at.Group == Groups.End.Value)
            return false;
        ref readonly Piece piece = ref _layout.Pieces.ItemRef(at.Piece);
        int size = piece.Tensor.Type.Size();
        group = piece with { Offset = piece.Offset + at.Done, Length = Math.Min(Quantizer.Group * size, piece.Length - at.Done) };
        length = Quantizer.EncodedLength(group.Length / size);
        return length <= bytes;
    }

    private Cursor StartOf(ModelRange range) => new(_layout.FirstPieceOf(range.FirstBlock), 0, Groups.Start.Value);

    private Cursor After(in Cursor at, in Piece group) => group.End == _layout.Pieces.ItemRef(at.Piece).End
        ? new(at.Piece + 1, 0, at.Group + 1)
        : new(at.Piece, at.Done + group.Length, at.Group + 1);

    /// <summary>The position of a group: the index of its piece, its offset in that piece, and its own index.</summary>
    private readonly record struct Cursor(int Piece, int Done, int Group);
}
