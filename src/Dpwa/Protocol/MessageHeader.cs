using System.IO.Hashing;
using System.Runtime.InteropServices;
using System.Text;
using Dpwa.Model;
using Dpwa.Progress;
using static System.Buffers.Binary.BinaryPrimitives;

namespace Dpwa.Protocol;

/// <summary>
/// The header of a message: 169 bytes. Between the version and the checksum are the fields of this struct, in this order, as
/// <c>docs/protocol.md</c> specifies. Like tensors, they are sent as they are in memory: little-endian.
/// </summary>
[StructLayout(LayoutKind.Sequential, Pack = 1)]
internal readonly record struct MessageHeader
{
    public const int Size = 169;

    /// <summary>The size of the checksum after a body in bytes. An empty body has none.</summary>
    public const int TrailerSize = 8;

    public const byte CurrentVersion = 14;

    private const int FieldsOffset = 5, ChecksumOffset = Size - 8;
    private const int DuplicateNameBit = 1, NonIidBit = 2, RejectsBit = 4, SwitchedBit = 8, IsolatedBit = 16, JumpedBit = 32;
    private const int IncompleteBit = 64, FromFirstBit = 128;

    private static ReadOnlySpan<byte> Magic => "DPWA"u8;

    public MessageType Type { get; init; }

    public RefusalReason Reason { get; init; }

    /// <summary>A flag of a fetch: the collector wants the worker's last model, which no exchange changes any more.</summary>
    public const uint Final = 1;

    /// <summary>A flag of a fetch: the sender replaces its model with this one. In a ping: its download has ended.</summary>
    public const uint Copy = 2;

    /// <summary>A flag of a ping: the sender has copied the model, and wants the state of its schedules instead of the name.</summary>
    public const uint Schedules = 3;

    /// <summary>A flag of a heartbeat: it answers the peer's, and needs no answer itself.</summary>
    public const uint Reply = 1;

    /// <summary>A flag of a status request: the client also wants a sketch of the parameters.</summary>
    public const uint WithSketch = 1;

    /// <summary>A flag of a stream request: the messages flow from the receiver of the request to its sender.</summary>
    public const uint Subscribe = 1;

    /// <summary>
    /// Depends on the type: the answerer's decision in the acceptance of a swap, <see cref="Final"/> in a fetch, <see cref="Reply"/> in a
    /// heartbeat, the <see cref="IdentityFault"/> in a refusal, <see cref="WithSketch"/> in a status request, <see cref="Subscribe"/>
    /// in a stream request.
    /// </summary>
    public uint Flags { get; init; }

    private readonly byte _bits;

    /// <summary>Whether another process uses the receiver's name at the same time.</summary>
    public bool HasDuplicateName { get => (_bits & DuplicateNameBit) != 0; init => _bits = BitsWith(DuplicateNameBit, value); }

    /// <summary>Whether the sender sees signs of non-IID data.</summary>
    public bool IsNonIid { get => (_bits & NonIidBit) != 0; init => _bits = BitsWith(NonIidBit, value); }

    /// <summary>Whether the sender has rejected the receiver's last model as an outlier.</summary>
    public bool Rejects { get => (_bits & RejectsBit) != 0; init => _bits = BitsWith(RejectsBit, value); }

    /// <summary>Whether the sender's run has left AD-PSGD for sparse gossip, or has started with that.</summary>
    public bool HasSwitchedMethod { get => (_bits & SwitchedBit) != 0; init => _bits = BitsWith(SwitchedBit, value); }

    /// <inheritdoc cref="ModelVersion.IsIncomplete"/>
    public bool IsIncomplete { get => (_bits & IncompleteBit) != 0; init => _bits = BitsWith(IncompleteBit, value); }

    /// <summary>Whether the sender has just loaded weights, and averages only with peers that have loaded as often.</summary>
    public bool IsIsolated { get => (_bits & IsolatedBit) != 0; init => _bits = BitsWith(IsolatedBit, value); }

    /// <summary>Whether one of the sender's last steps was suddenly much larger than usual.</summary>
    public bool HasJumped { get => (_bits & JumpedBit) != 0; init => _bits = BitsWith(JumpedBit, value); }

    /// <inheritdoc cref="ModelVersion.IsFromFirst"/>
    public bool IsFromFirst { get => (_bits & FromFirstBit) != 0; init => _bits = BitsWith(FromFirstBit, value); }

    /// <summary>The size of the <see cref="Attachment"/> that follows, with its checksum; 0 for none.</summary>
    public ushort AttachmentLength { get; init; }

    /// <summary>The <see cref="IdOf">ID</see> of the cluster's name; the next two are those of workers.</summary>
    public ulong Cluster { get; init; }

    public ulong Sender { get; init; }

    /// <summary>0 for any worker at the address.</summary>
    public ulong Receiver { get; init; }

    /// <summary>A number that differs each time the sender is started.</summary>
    public ulong Incarnation { get; init; }

    /// <summary>The number of a request, which its response repeats.</summary>
    public ulong Request { get; init; }

    /// <summary>The number of a snapshot, counted from the start of the sender. In a stream request, the ID of the method.</summary>
    public ulong Sequence { get; init; }

    /// <summary>The age of the snapshot in microseconds when this message was created.</summary>
    public ulong AgeMicroseconds { get; init; }

    /// <summary>The ID of the third worker that a status request or a message of a relay is about, or 0.</summary>
    public ulong Subject { get => AgeMicroseconds; init => AgeMicroseconds = value; }

    /// <summary>The sender's clock when it published the snapshot.</summary>
    public double Clock { get; init; }

    /// <summary>The sender's loss when it published the snapshot.</summary>
    public double Loss { get; init; }

    /// <summary>The number of steps that the sender has started.</summary>
    public ulong Round { get; init; }

    /// <summary>The fingerprint of the sender's layout; 0 until it is known.</summary>
    public ulong Fingerprint { get; init; }

    /// <summary>The length of the body in bytes, without its checksum.</summary>
    public ulong BodyLength { get; init; }

    /// <inheritdoc cref="ModelVersion.InitialWeights"/>
    public InitialWeights InitialWeights { get; init; }

    /// <summary>The steps of all workers that the sender's model contains. A ledger has the exact number.</summary>
    public float Work { get; init; }

    /// <inheritdoc cref="ModelVersion.Loads"/>
    public byte Loads { get; init; }

    /// <inheritdoc cref="ModelVersion.Lineage"/>
    public ushort Lineage { get; init; }

    /// <summary>The part of the model to transfer, in a fetch and in its response.</summary>
    public Fragment Fragment { get; init; }

    /// <summary>The run that the sender belongs to.</summary>
    public RunId Run { get; init; }

    /// <summary>The terms of the sender's plan.</summary>
    public RunTerms Terms { get; init; }

    /// <summary>The steps by which the sender's model may lag because it has just been copied.</summary>
    public float Grace { get; init; }

    /// <summary>The version of the model that the message carries or refers to.</summary>
    internal ModelVersion Version
    {
        get => new()
        {
            Lineage = Lineage,
            Clock = Clock,
            InitialWeights = InitialWeights,
            IsFromFirst = IsFromFirst,
            Loads = Loads,
            IsIncomplete = IsIncomplete,
        };
        init
        {
            (Lineage, Clock, IsIncomplete) = (value.Lineage, value.Clock, value.IsIncomplete);
            (InitialWeights, IsFromFirst, Loads) = (value.InitialWeights, value.IsFromFirst, value.Loads);
        }
    }

    /// <summary>Returns the ID of a name: the XXH3-64 hash of its UTF-8 bytes, or 1 if that is 0.</summary>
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
