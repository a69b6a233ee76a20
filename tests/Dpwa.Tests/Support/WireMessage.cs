using System.IO.Hashing;
using System.Runtime.InteropServices;
using Dpwa.Membership;
using Dpwa.Progress;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Support;

/// <summary>
/// A message without its body, encoded by hand from docs/internals/protocol.md, so that a bug in the library's encoding cannot hide in
/// the tests.
/// </summary>
internal readonly record struct WireMessage
{
    /// <summary>The size of an acceptance whose ledger is empty. A snapshot's is one byte less.</summary>
    public const int ModelSize = Envelope.Size + RunHeaderSize + 1 + InfoSize + 2 + Envelope.ChecksumSize;

    public const int RunHeaderSize = 49, InfoSize = 58;

    // The envelope.
    public MessageType Type { get; init; }
    public RefusalReason Reason { get; init; }
    public IdentityFault Fault { get; init; }
    public bool HasDuplicateName { get; init; }
    public ulong Cluster { get; init; }
    public ulong Sender { get; init; }
    public ulong Receiver { get; init; }
    public ulong Incarnation { get; init; }
    public ulong Request { get; init; }
    public ulong BodyLength { get; init; }

    // The run header.
    public RunId Run { get; init; }
    public PlanTerms Terms { get; init; }
    public ulong Fingerprint { get; init; }
    public AnnouncedMethod Method { get; init; }
    public ulong Step { get; init; }
    public uint Experiment { get; init; }
    public EntryPhase Phase { get; init; }
    public byte Rank { get; init; }

    // The description of a model, and the action of an acceptance.
    public byte Action { get; init; }
    public byte Notes { get; init; }
    public byte Loads { get; init; }
    public InitialWeights InitialWeights { get; init; }
    public double Clock { get; init; }
    public float ContainedSteps { get; init; }
    public float Grace { get; init; }
    public ulong Sequence { get; init; }
    public ulong AgeMicroseconds { get; init; }
    public double Loss { get; init; }

    /// <summary>The fields after the description of a model, or all fields if there is none; null for zeros and an empty ledger.</summary>
    public byte[]? Rest { get; init; }

    private bool HasModel => Type is MessageType.Offer or MessageType.Acceptance or MessageType.Snapshot;

    private byte[] DefaultRest => new byte[Type switch
    {
        MessageType.Offer or MessageType.Acceptance or MessageType.Snapshot => 2,
        MessageType.Fetch => 26,
        _ => 0,
    }];

    /// <summary>Reads the next message of a connection, given a function that reads a number of bytes.</summary>
    public static async Task<WireMessage> ReadAsync(Func<int, Task<byte[]>> read)
    {
        byte[] start = await read(Envelope.Size);
        if (CloseFrame.TryRead(start) is { } frame)
            throw new EndOfStreamException($"The connection was closed: {frame.Reason}.");
        Assert.Equal(EnvelopeFault.None, Envelope.TryRead(start, out Envelope envelope));
        return Decode([.. start, .. await read(envelope.ContentWithChecksum)]);
    }

    /// <summary>Decodes the message with which some bytes start.</summary>
    public static WireMessage Decode(ReadOnlySpan<byte> bytes)
    {
        Assert.Equal(EnvelopeFault.None, Envelope.TryRead(bytes, out Envelope envelope));
        var runHeader = new WireReader(bytes.Slice(Envelope.Size, envelope.RunHeaderLength));
        var fields = new WireReader(bytes[Envelope.Size..][envelope.RunHeaderLength..envelope.ContentLength]);
        var message = new WireMessage
        {
            Type = envelope.Type,
            Reason = envelope.Reason,
            Fault = envelope.Fault,
            Cluster = envelope.Cluster,
            Sender = envelope.Sender,
            Receiver = envelope.Receiver,
            Incarnation = envelope.Incarnation,
            Request = envelope.Request,
            BodyLength = envelope.BodyLength,
            Run = runHeader.Fixed<RunId>(),
            Terms = runHeader.Fixed<PlanTerms>(),
            Fingerprint = runHeader.Fixed<ulong>(),
            Method = runHeader.Fixed<AnnouncedMethod>(),
            Step = runHeader.Fixed<ulong>(),
            Experiment = runHeader.Fixed<uint>(),
            Phase = runHeader.Fixed<EntryPhase>(),
            Rank = runHeader.Fixed<byte>(),
            Action = envelope.Type == MessageType.Acceptance ? fields.Fixed<byte>() : default,
        };
        if (!message.HasModel)
            return message with { Rest = fields.Rest.ToArray() };
        return message with
        {
            Notes = fields.Fixed<byte>(),
            Loads = fields.Fixed<byte>(),
            InitialWeights = fields.Fixed<InitialWeights>(),
            Clock = fields.Fixed<double>(),
            Step = fields.Fixed<ulong>(),
            ContainedSteps = fields.Fixed<float>(),
            Grace = fields.Fixed<float>(),
            Sequence = fields.Fixed<ulong>(),
            AgeMicroseconds = fields.Fixed<ulong>(),
            Loss = fields.Fixed<double>(),
            Rest = fields.Rest.ToArray(),
        };
    }

    /// <summary>Returns some bytes followed by their checksum; nothing if there are none.</summary>
    public static byte[] WithChecksum(byte[] bytes) => bytes is [] ? [] : [.. bytes, .. Bytes(XxHash3.HashToUInt64(bytes))];

    public static byte[] Bytes<T>(T value)
        where T : unmanaged => MemoryMarshal.AsBytes(new ReadOnlySpan<T>(in value)).ToArray();

    /// <summary>Returns the envelope and the content. A message without an incarnation is a tool's, and has no run header.</summary>
    public byte[] Encode()
    {
        byte[] entry = Experiment == 0 ? [] : [.. Bytes(Experiment), (byte)Phase, Rank];
        byte[] runHeader = Incarnation == 0 ? []
            : [.. Bytes(Run), .. Bytes(Terms), .. Bytes(Fingerprint), .. Bytes(Method), .. Bytes(Step), .. entry];
        byte[] model = !HasModel ? [] :
        [
            Notes, Loads, .. Bytes(InitialWeights), .. Bytes(Clock), .. Bytes(Step), .. Bytes(ContainedSteps), .. Bytes(Grace),
            .. Bytes(Sequence), .. Bytes(AgeMicroseconds), .. Bytes(Loss),
        ];
        byte[] content = [.. runHeader, .. Type == MessageType.Acceptance ? Bytes(Action) : [], .. model, .. Rest ?? DefaultRest];
        byte[] envelope =
        [
            .. "DPWA"u8, 30, (byte)Type, (byte)Reason, (byte)Fault, .. Bytes(HasDuplicateName),
            (byte)runHeader.Length, .. Bytes((ushort)content.Length),
            .. Bytes(Cluster), .. Bytes(Sender), .. Bytes(Receiver), .. Bytes(Incarnation), .. Bytes(Request), .. Bytes(BodyLength),
        ];
        return [.. WithChecksum(envelope), .. WithChecksum(content)];
    }
}
