using Dpwa.Join;
using Dpwa.Membership;
using Dpwa.Transport.Wire;

namespace Dpwa.StateTransfer;

/// <summary>
/// What a worker needs to continue a run, besides the weights and their ledger, which has the progress and the learning-rate factor.
/// A peer, a relay and a checkpoint all provide it, and <see cref="RunEntry"/> applies it.
/// </summary>
/// <param name="Header">The run's ID, terms and method.</param>
/// <param name="Members">The workers' counts, and the best and last checkpoints. For a final model, also its description.</param>
/// <param name="Fingerprints">The samples that define the experiment.</param>
/// <param name="Schedules">See <see cref="ProgramPart.Schedules"/>.</param>
/// <param name="History">See <see cref="ProgramPart.History"/>.</param>
internal sealed record RunDescription(
    RunHeader Header, MembershipMessage Members, Fingerprint[] Fingerprints, string Schedules = "", string History = "")
{
    /// <summary>The maximum number of hashes in <see cref="Datasets"/>.</summary>
    public const int MaxDatasets = 128;

    /// <summary>The room in the buffer for the header, the origin and the lengths of the lists.</summary>
    private const int FixedFieldBytes = 255;

    /// <inheritdoc cref="DataCheck.Datasets"/>
    public StableHash[] Datasets { get; init; } = [];

    /// <inheritdoc cref="RollbackCheck.Origin"/>
    public ulong Origin { get; init; }

    /// <summary>Reads the rest of some untrusted bytes. Returns null if they are invalid.</summary>
    public static RunDescription? TryRead(WireReader reader)
    {
        var header = RunHeader.Read(ref reader);
        Fingerprint[] fingerprints = Fingerprint.ReadAll(ref reader);
        var datasets = new StableHash[reader.Number(MaxDatasets)];
        foreach (ref StableHash dataset in datasets.AsSpan())
            dataset = reader.Fixed<StableHash>();

        string schedules = reader.RawText();
        string history = reader.RawText();
        ulong origin = reader.Fixed<ulong>();
        if (MembershipFormat.TryDecode(reader.Rest) is not { } record)
            return null;
        return new RunDescription(header, record, fingerprints, schedules, history) { Datasets = datasets, Origin = origin };
    }

    public byte[] Encode()
    {
        int datasetBytes = 2 * sizeof(uint) * Datasets.Length;
        int textBytes = WireWriter.MaxBytes(Schedules) + WireWriter.MaxBytes(History);
        byte[] bytes = new byte[FixedFieldBytes + Fingerprint.MaxBytes(Fingerprints) + datasetBytes + textBytes];

        var writer = new WireWriter(bytes);
        Header.Write(ref writer);
        Fingerprint.WriteAll(ref writer, Fingerprints);
        writer.Number(Datasets.Length);
        foreach (StableHash dataset in Datasets)
            writer.Fixed(dataset);
        writer.Text(Schedules);
        writer.Text(History);
        writer.Fixed(Origin);
        return [.. bytes.AsSpan(0, writer.Length), .. MembershipFormat.Encode(Members)];
    }
}

/// <summary>The state of the program that goes with a model, as text of the adapter. The values are part of the C interface.</summary>
internal enum ProgramPart
{
    /// <summary>The learning rates and step sizes that cannot be computed from the progress.</summary>
    Schedules,

    /// <summary>The framework's log, and the state of its callbacks.</summary>
    History,
}
