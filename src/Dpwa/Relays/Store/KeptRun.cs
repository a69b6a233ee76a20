using Dpwa.Checkpoints;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Progress;
using Dpwa.StateTransfer;
using Dpwa.Transport.Wire;
using static System.FormattableString;

namespace Dpwa.Relays.Store;

/// <summary>Everything that a relay keeps of a run, besides the weights. It is in the header of the <see cref="KeptFile"/>.</summary>
internal sealed record KeptRun(Manifest Manifest, ModelInfo Info, Ledger Ledger)
{
    private const string MetadataKey = "dpwa.relay";

    /// <summary>The time at which a worker had these weights; null if the file does not say.</summary>
    public DateTimeOffset? WeightsTime { get; init; }

    /// <summary>The part of the plan that the model contains, from 0 to 1; null if there is no plan, or it is unknown.</summary>
    public double? Progress => Ledger.Plan.Exists ? Ledger.Coverage : null;

    /// <summary>The position of the model in the program's steps; null if it is unknown.</summary>
    public ProgramStep? Step => Ledger.StepOf(Manifest.Run.ProgramSteps);

    /// <summary>A phrase such as "the model at 42 % of the run (step 336 of 800)".</summary>
    public string Description
    {
        get
        {
            if (Manifest.IsWeightsOnly)
                return "the weights of a run whose progress is unknown";
            string phrase = Manifest.Offer.IsFinal ? "the final model" : "the model";
            if (Manifest.Offer.Run > 1)
                phrase += $" of training {Manifest.Offer.Run}";
            if (Ledger is { Plan.Exists: true, IsFull: false })
                phrase += Invariant($" at {Math.Floor(100 * Ledger.Coverage)} % of the run");
            return $"{phrase} ({Ledger.DescribeStepOf(Manifest.Run.ProgramSteps)})";
        }
    }

    /// <summary>Reads the header of a file. If its run is unreadable, the result is <see cref="Manifest.IsWeightsOnly"/>.</summary>
    /// <exception cref="DpwaCheckpointException">The tensors are not those of a model.</exception>
    public static KeptRun Of(CheckpointFile file) =>
        Protobuf.TryDecodeBase64(file.Texts.GetValueOrDefault(MetadataKey, ""), Schema.KeptRun.Parser, From) ?? WeightsOf(file);

    public KeyValuePair<string, string> ToMetadata()
    {
        var fields = new Schema.KeptRun { Manifest = Manifest.ToSchema(), Info = Info.ToSchema(), Ledger = Ledger.ToSchema() };
        if (WeightsTime is { } time)
            fields.WeightsUnixSeconds = time.ToUnixTimeSeconds();
        return KeyValuePair.Create(MetadataKey, Protobuf.EncodeBase64(fields));
    }

    private static KeptRun From(Schema.KeptRun fields)
    {
        long seconds = Untrusted.Number(fields.WeightsUnixSeconds, DateTimeOffset.MaxValue.ToUnixTimeSeconds());
        return new KeptRun(Manifest.From(fields.Manifest), ModelInfo.From(fields.Info), LedgerSchema.From(fields.Ledger))
        {
            WeightsTime = fields.HasWeightsUnixSeconds ? DateTimeOffset.FromUnixTimeSeconds(seconds) : null,
        };
    }

    /// <summary>Describes a file by its tensors alone, which the safetensors format lists whichever version has written it.</summary>
    private static KeptRun WeightsOf(CheckpointFile file)
    {
        ParameterLayout layout = file.Layout();
        var header = new SenderHeader { Fingerprint = layout.Fingerprint };
        var run = new RunDescription(header, new MembershipMessage([], Stop: null, Saved: null), Fingerprints: []);
        var manifest = new Manifest(new ModelOffer(Run: 1, ContainedSteps: 0), Sequence: 0, Infinite: "", layout, run);
        return new KeptRun(manifest with { IsWeightsOnly = true, IsOrphaned = true }, Info: default, new Ledger());
    }
}
