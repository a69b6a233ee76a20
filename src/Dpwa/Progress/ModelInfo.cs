using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Progress;

/// <summary>The description of a worker's model that is sent with it, and from which peers decide how to combine it with theirs.</summary>
internal readonly record struct ModelInfo
{
    /// <summary>The ID of the worker. Like <see cref="Incarnation"/>, it comes from the envelope.</summary>
    public ulong Sender { get; init; }

    public ulong Incarnation { get; init; }

    public ModelVersion Version { get; init; }

    /// <summary>The number of steps that the worker has started.</summary>
    public ulong Step { get; init; }

    /// <summary>The steps of all workers that the model contains. A ledger has the exact number.</summary>
    public float ContainedSteps { get; init; }

    /// <summary>The steps by which the model may lag because it has just been copied.</summary>
    public float Grace { get; init; }

    /// <summary>The number of the snapshot, counted from the start of the worker; 0 if no snapshot is meant.</summary>
    public ulong Sequence { get; init; }

    /// <summary>The age of the snapshot in microseconds.</summary>
    public ulong AgeMicroseconds { get; init; }

    /// <summary>The worker's loss when it published the snapshot.</summary>
    public double Loss { get; init; }

    /// <summary>Whether the worker sees signs of non-IID data.</summary>
    public bool IsNonIid { get; init; }

    /// <summary>Whether the worker has rejected the receiver's last model as an outlier.</summary>
    public bool Rejects { get; init; }

    /// <summary>Whether the worker has just loaded weights, and averages only with peers that have loaded as often.</summary>
    public bool IsIsolated { get; init; }

    /// <summary>Whether one of the worker's last steps was suddenly much larger than usual.</summary>
    public bool HasJumped { get; init; }

    /// <summary>In a packet, whether it is the worker's first of this run.</summary>
    public bool IsFirstPacket { get; init; }

    /// <summary>In a packet, the worker's step counter in a ledger, and its steps since its last packet.</summary>
    public (int Counter, uint Count) NewSteps { get; init; }

    /// <inheritdoc cref="ModelVersion.Clock"/>
    public double Clock => Version.Clock;

    /// <summary>Converts a description from a message outside a step, or from a file.</summary>
    /// <param name="fields">The description.</param>
    /// <param name="message">The message, whose envelope names the worker; null for a file.</param>
    public static ModelInfo From(Schema.ModelInfo? fields, ReceivedMessage? message = null)
    {
        Untrusted.Require(fields is not null);
        return new ModelInfo
        {
            Sender = message?.Sender ?? 0,
            Incarnation = message?.Incarnation ?? 0,
            Version = new ModelVersion
            {
                Clock = Untrusted.Amount(fields.Clock),
                InitialWeights = new InitialWeights(fields.WeightsAtCreation, fields.WeightsAtFirstStep),
                IsFromFirst = fields.IsFromFirst,
                Loads = (byte)Untrusted.Number(fields.Loads, byte.MaxValue),
                IsIncomplete = fields.IsIncomplete,
            },
            Step = fields.Step,
            ContainedSteps = (float)Untrusted.Amount(fields.ContainedSteps),
            Grace = (float)Untrusted.Amount(fields.Grace),
            Sequence = fields.Sequence,
            AgeMicroseconds = fields.AgeUs,
            Loss = fields.Loss,
            IsNonIid = fields.IsNonIid,
            Rejects = fields.Rejects,
            IsIsolated = fields.IsIsolated,
            HasJumped = fields.HasJumped,
        };
    }

    public Schema.ModelInfo ToSchema() => new()
    {
        Clock = Version.Clock,
        WeightsAtCreation = Version.InitialWeights.AtCreation,
        WeightsAtFirstStep = Version.InitialWeights.AtFirstStep,
        IsFromFirst = Version.IsFromFirst,
        Loads = Version.Loads,
        IsIncomplete = Version.IsIncomplete,
        Step = Step,
        ContainedSteps = ContainedSteps,
        Grace = Grace,
        Sequence = Sequence,
        AgeUs = AgeMicroseconds,
        Loss = Loss,
        IsNonIid = IsNonIid,
        Rejects = Rejects,
        IsIsolated = IsIsolated,
        HasJumped = HasJumped,
    };

    /// <summary>Reads the binary description in the message of a step, and overwrites a ledger with the one that follows it.</summary>
    /// <exception cref="TransportException">A number is invalid, and the connection has been aborted.</exception>
    public static ModelInfo Read(ICall call, ref WireReader fields, Ledger ledger)
    {
        // The flags are numbered as in the list in Write, and the initializer reads the fields in their order on the wire.
        byte bits = fields.Fixed<byte>();
        var info = new ModelInfo
        {
            Sender = call.Message.Sender,
            Incarnation = call.Message.Incarnation,
            IsNonIid = Bit(0),
            Rejects = Bit(1),
            IsIsolated = Bit(2),
            HasJumped = Bit(3),
            Version = new ModelVersion
            {
                IsFromFirst = Bit(4),
                IsIncomplete = Bit(5),
                Loads = fields.Fixed<byte>(),
                InitialWeights = fields.Fixed<InitialWeights>(),
                Clock = NonNegative(fields.Fixed<double>(), "clock"),
            },
            Step = fields.Fixed<ulong>(),
            ContainedSteps = (float)NonNegative(fields.Fixed<float>(), "step count"),
            Grace = (float)NonNegative(fields.Fixed<float>(), "lag"),
            Sequence = fields.Fixed<ulong>(),
            AgeMicroseconds = fields.Fixed<ulong>(),
            Loss = fields.Fixed<double>(),
        };
        LedgerFormat.Read(ref fields, ledger);
        return info;

        bool Bit(int index) => (bits >> index & 1) == 1;

        double NonNegative(double value, string name)
        {
            if (double.IsFinite(value) && value >= 0)
                return value;
            string problem = $"{call.PeerName} reported the {name} {value}, which must be finite and non-negative";
            throw call.Abort(new Failure(FailureKind.BadState, problem));
        }
    }

    /// <summary>Writes the binary description, followed by the model's ledger.</summary>
    public void Write(ref WireWriter writer, Ledger ledger)
    {
        ReadOnlySpan<bool> flags = [IsNonIid, Rejects, IsIsolated, HasJumped, Version.IsFromFirst, Version.IsIncomplete];
        int bits = 0;
        for (int index = 0; index < flags.Length; index++)
            bits |= flags[index] ? 1 << index : 0;

        writer.Fixed((byte)bits);
        writer.Fixed(Version.Loads);
        writer.Fixed(Version.InitialWeights);
        writer.Fixed(Version.Clock);
        writer.Fixed(Step);
        writer.Fixed(ContainedSteps);
        writer.Fixed(Grace);
        writer.Fixed(Sequence);
        writer.Fixed(AgeMicroseconds);
        writer.Fixed(Loss);
        LedgerFormat.Write(ref writer, ledger);
    }
}
