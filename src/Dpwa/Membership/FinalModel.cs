using Dpwa.Reconciliation;
using Dpwa.Transport.Wire;

namespace Dpwa.Membership;

/// <summary>Identifies a final model; <c>default</c> means none.</summary>
/// <param name="Nonce">A number other than 0. A successor keeps it, so that the workers recognize each other's saves.</param>
/// <param name="Amount">The part of the plan that the model contains; without a plan, its steps.</param>
/// <param name="Workers">The number of workers in the mean.</param>
/// <param name="IsComplete">Whether the plan is complete, so that training on would add nothing.</param>
internal readonly record struct FinalId(uint Nonce, double Amount, int Workers, bool IsComplete)
{
    /// <summary>The place of the model in the order, for example against one that a disconnected group has saved.</summary>
    public ProgressKey Progress => new(IsComplete, Amount, Workers);

    public static FinalId From(Schema.FinalId? fields)
    {
        if (fields is null || fields.Nonce == 0)
            return default;
        return new FinalId(fields.Nonce, Untrusted.Amount(fields.Amount), Untrusted.Number(fields.Workers), fields.IsComplete);
    }

    public Schema.FinalId? ToSchema() =>
        Nonce == 0 ? null : new Schema.FinalId { Nonce = Nonce, Amount = Amount, Workers = Workers, IsComplete = IsComplete };
}

/// <summary>The description of a final model, which the saver announces in its entry of the membership table.</summary>
/// <param name="Id">Its identity.</param>
/// <param name="Samples">The samples that were planned, and those that were read.</param>
/// <param name="Shares">What it has of each worker, by ID. In a large cluster, those that are included in full are omitted.</param>
internal sealed record FinalModel(FinalId Id, (long Planned, long Read) Samples, Dictionary<ulong, FinalShare> Shares)
{
    public FinalTotals Totals { get; init; }

    /// <inheritdoc cref="RunSummary.MissingShare"/>
    public double MissingShare { get; init; }
}

/// <summary>The numbers of the summary that each worker would measure a little differently. A loss that is not known is NaN.</summary>
internal readonly record struct FinalTotals(TimeSpan Duration, TimeSpan MergeTime, double Loss, double? MeanFactor = null);

/// <summary>See <see cref="WorkerShare.Contribution"/> and <see cref="WorkerShare.MissingSteps"/>.</summary>
internal readonly record struct FinalShare(Contribution Contribution, long MissingSteps = 0);
