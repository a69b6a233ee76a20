using System.IO.Hashing;
using System.Runtime.InteropServices;
using System.Text;
using Dpwa.Model;
using static System.Buffers.Binary.BinaryPrimitives;

namespace Dpwa.Protocol;

/// <summary>
/// The header of a message: 160 bytes. Between the version and the checksum are the fields of this struct, in this order, as
/// <c>docs/protocol.md</c> specifies. Like tensors, they are sent as they are in memory: little-endian.
/// </summary>
[StructLayout(LayoutKind.Sequential, Pack = 1)]
internal readonly record struct MessageHeader
{
    public const int Size = 160;

    /// <summary>The size of the checksum after a body in bytes. An empty body has none.</summary>
    public const int TrailerSize = 8;

    public const byte CurrentVersion = 6;

    private const int FieldsOffset = 5, ChecksumOffset = Size - 8;
    private const int DuplicateNameBit = 1, NonIidBit = 2, RejectsBit = 4, OptimizerStateBit = 8, IsolatedBit = 16, JumpedBit = 32;
    private const int MergedBit = 64, FromFirstBit = 128;

    private static ReadOnlySpan<byte> Magic => "DPWA"u8;

    public MessageType Type { get; init; }

    /// <summary>The codec that the sender asks for in a swap.</summary>
    public PayloadCodec Codec { get; init; }

    public RefusalReason Reason { get; init; }

    /// <summary>
    /// A flag of a fetch: the client wants only a snapshot newer than <see cref="Sequence"/>, with which it has already
    /// averaged. <see cref="SeenIncarnation"/> is the incarnation that published that one.
    /// </summary>
    public const uint NewerOnly = 2;

    /// <summary>A flag of a status request: the client also wants a sketch of the parameters.</summary>
    public const uint WithSketch = 1;

    /// <summary>
    /// Depends on the type: the kind of an offer, the stage of a final merge,
    /// <see cref="NewerOnly"/> in a fetch, the <see cref="IdentityFault"/> in a refusal, <see cref="WithSketch"/> in a
    /// status request. Otherwise 0, reserved for later versions.
    /// </summary>
    public uint Flags { get; init; }

    private readonly byte _bits, _trainingNumber;
    private readonly ushort _lineageOrigin;

    /// <summary>Whether another process uses the receiver's name at the same time.</summary>
    public bool HasDuplicateName { get => (_bits & DuplicateNameBit) != 0; init => _bits = BitsWith(DuplicateNameBit, value); }

    /// <summary>Whether the sender sees signs of non-IID data.</summary>
    public bool IsNonIid { get => (_bits & NonIidBit) != 0; init => _bits = BitsWith(NonIidBit, value); }

    /// <summary>Whether the sender has rejected the receiver's last model as an outlier.</summary>
    public bool Rejects { get => (_bits & RejectsBit) != 0; init => _bits = BitsWith(RejectsBit, value); }

    /// <summary>In an offer or a fetch, whether the optimizer's state may cross too. In the answer, whether it does.</summary>
    public bool WithOptimizerState { get => (_bits & OptimizerStateBit) != 0; init => _bits = BitsWith(OptimizerStateBit, value); }

    /// <summary>Whether the sender has just loaded weights, and averages only with peers that have loaded as often.</summary>
    public bool IsIsolated { get => (_bits & IsolatedBit) != 0; init => _bits = BitsWith(IsolatedBit, value); }

    /// <summary>Whether one of the sender's last steps was suddenly much larger than usual.</summary>
    public bool HasJumped { get => (_bits & JumpedBit) != 0; init => _bits = BitsWith(JumpedBit, value); }

    /// <summary>Whether the sender has completed the final merge of <see cref="End"/>.</summary>
    public bool HasMerged { get => (_bits & MergedBit) != 0; init => _bits = BitsWith(MergedBit, value); }

    /// <inheritdoc cref="ModelVersion.IsFromFirst"/>
    public bool IsFromFirst { get => (_bits & FromFirstBit) != 0; init => _bits = BitsWith(FromFirstBit, value); }

    /// <summary>The lineage of the sender's model.</summary>
    public Lineage Lineage { get => new(_lineageOrigin, _trainingNumber); init => (_lineageOrigin, _trainingNumber) = value; }

    /// <summary>The <see cref="IdOf">id</see> of the cluster's name; the next two are those of workers.</summary>
    public ulong Cluster { get; init; }

    public ulong Sender { get; init; }

    /// <summary>0 for any worker at the address.</summary>
    public ulong Receiver { get; init; }

    /// <summary>A number that differs each time the sender is started.</summary>
    public ulong Incarnation { get; init; }

    /// <summary>The number of a request, which its response repeats.</summary>
    public ulong Request { get; init; }

    /// <summary>The number of a snapshot, counted from the start of the sender.</summary>
    public ulong Sequence { get; init; }

    /// <summary>The age of the snapshot in microseconds when this message was created.</summary>
    public ulong AgeMicroseconds { get; init; }

    /// <summary>
    /// The incarnation that published the last snapshot that the sender has seen, in a fetch with
    /// <see cref="NewerOnly"/>. It has the place of the age, which a fetch does not have.
    /// </summary>
    public ulong SeenIncarnation { get => AgeMicroseconds; init => AgeMicroseconds = value; }

    /// <summary>In a merge request, the revision of the sender's state. It has the place of the age, too.</summary>
    public ulong Revision { get => AgeMicroseconds; init => AgeMicroseconds = value; }

    /// <summary>In a status request, the id of the peer whose status the receiver should fetch; 0 for its own.</summary>
    public ulong Subject { get => AgeMicroseconds; init => AgeMicroseconds = value; }

    /// <summary>The sender's clock when it published the snapshot.</summary>
    public double Clock { get; init; }

    /// <summary>The sender's loss when it published the snapshot.</summary>
    public double Loss { get; init; }

    /// <summary>The sender's push-sum weight; 1 in other methods.</summary>
    public double Weight { get; init; }

    /// <summary>The number of steps that the sender has started.</summary>
    public ulong Round { get; init; }

    /// <summary>The fingerprint of the sender's layout; 0 until it is known.</summary>
    public ulong Fingerprint { get; init; }

    /// <summary>The length of the body in bytes, without its checksum.</summary>
    public ulong BodyLength { get; init; }

    /// <inheritdoc cref="ModelVersion.InitialWeights"/>
    public InitialWeights InitialWeights { get; init; }

    /// <inheritdoc cref="ModelVersion.Work"/>
    public float Work { get; init; }

    /// <inheritdoc cref="ModelVersion.Loads"/>
    public byte Loads { get; init; }

    /// <summary>The number of the end of the training, from 1, if a worker has announced one; otherwise, 0.</summary>
    public byte End { get; init; }

    /// <summary>The number of the sender's share of the data, from 1; 0 if it is not known.</summary>
    public ushort Share { get; init; }

    /// <summary>The blocks that cross, in a fetch and in the answer to an offer.</summary>
    public Fragment Fragment { get; init; }

    /// <summary>In an offer, the bytes that may cross in each direction; 0 for no limit.</summary>
    public uint Budget { get; init; }

    /// <summary>In an offer, the blocks that the sender has just published. In its answer, those that the fragment is from.</summary>
    public CopyWindow Window { get; init; }

    /// <summary>The version of the model that the message brings or belongs to.</summary>
    internal ModelVersion Version
    {
        get => new()
        {
            Lineage = Lineage,
            Clock = Clock,
            Work = Work,
            InitialWeights = InitialWeights,
            IsFromFirst = IsFromFirst,
            Loads = Loads,
        };
        init
        {
            (Lineage, Clock, Work) = (value.Lineage, value.Clock, value.Work);
            (InitialWeights, IsFromFirst, Loads) = (value.InitialWeights, value.IsFromFirst, value.Loads);
        }
    }

    /// <summary>The snapshot that a fetch requests; 0 for the newest.</summary>
    internal ulong Wanted => Flags == NewerOnly ? 0 : Sequence;

    /// <summary>Whether a fetch only wants a newer snapshot than this one.</summary>
    internal bool HasSeen(ulong incarnation, ulong sequence) =>
        Flags == NewerOnly && SeenIncarnation == incarnation && sequence <= Sequence;

    /// <summary>Returns the id of a name: the XXH3-64 hash of its UTF-8 bytes, or 1 if that is 0.</summary>
    public static ulong IdOf(string name)
    {
        Span<byte> utf8 = stackalloc byte[256];
        ReadOnlySpan<byte> bytes = Encoding.UTF8.TryGetBytes(name, utf8, out int length) ? utf8[..length] : Encoding.UTF8.GetBytes(name);
        return XxHash3.HashToUInt64(bytes) is var id and not 0 ? id : 1;
    }

    /// <summary>Writes the header, <see cref="Size"/> bytes.</summary>
    public void Write(Span<byte> destination)
    {
        Span<byte> bytes = destination[..Size];
        Magic.CopyTo(bytes);
        bytes[4] = CurrentVersion;
        MemoryMarshal.Write(bytes[FieldsOffset..ChecksumOffset], this);
        WriteUInt64LittleEndian(bytes[ChecksumOffset..], XxHash3.HashToUInt64(bytes[..ChecksumOffset]));
    }

    /// <summary>Reads a header from untrusted bytes, <see cref="Size"/> of them.</summary>
    public static HeaderFault TryRead(ReadOnlySpan<byte> source, out MessageHeader header)
    {
        ReadOnlySpan<byte> bytes = source[..Size];
        header = default;
        if (!bytes.StartsWith(Magic))
            return HeaderFault.OtherProtocol;
        if (bytes[4] != CurrentVersion)
            return HeaderFault.OtherVersion;
        if (ReadUInt64LittleEndian(bytes[ChecksumOffset..]) != XxHash3.HashToUInt64(bytes[..ChecksumOffset]))
            return HeaderFault.Checksum;
        header = MemoryMarshal.Read<MessageHeader>(bytes[FieldsOffset..]);
        return HeaderFault.None;
    }

    private byte BitsWith(int bit, bool isSet) => (byte)(isSet ? _bits | bit : _bits & ~bit);
}

/// <summary>The reason why bytes are not a valid header.</summary>
internal enum HeaderFault
{
    None,

    /// <summary>The bytes do not start with the magic number: the other side uses another protocol.</summary>
    OtherProtocol,

    /// <summary>The header has another version of the protocol.</summary>
    OtherVersion,

    Checksum,
}
