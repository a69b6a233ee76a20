using Dpwa.Reconciliation;
using Dpwa.Transport.Wire;

namespace Dpwa.Membership;

/// <summary>The progress of a model that a worker or a relay can give out; <c>default</c> if it has none.</summary>
/// <param name="Run">See <see cref="RunId.Number"/>.</param>
/// <param name="ContainedSteps">The steps of all workers that it contains. The mean of an interrupted run also counts missed ones.</param>
/// <param name="Final">The identity of a final model in its saver; otherwise, <c>default</c>.</param>
/// <param name="Revision">
/// Orders final models with the same nonce: another saver may step in, and a trainer may load its best one. Other models have 0, or 1 if
/// they are the last mean of an interrupted run.
/// </param>
internal readonly record struct ModelOffer(byte Run, long ContainedSteps, FinalId Final = default, int Revision = 0)
{
    public bool IsFinal => Final != default;

    /// <summary>Whether the model no longer changes, and its worker stays only until the relay has it.</summary>
    public bool IsMerged => IsFinal || Revision > 0;

    /// <summary>The place of the model among those that are in training. An interrupted mean wins a tie.</summary>
    public ProgressKey Progress => new(IsComplete: false, ContainedSteps, MergedWorkers: Revision);

    public static ModelOffer From(Schema.ModelOffer? fields)
    {
        if (fields is null)
            return default;
        byte run = (byte)Untrusted.Number(fields.Run, byte.MaxValue);
        return new ModelOffer(run, Untrusted.Number(fields.ContainedSteps), FinalId.From(fields.Final), Untrusted.Number(fields.Revision));
    }

    public Schema.ModelOffer ToSchema() =>
        new() { Run = Run, ContainedSteps = ContainedSteps, Final = Final.ToSchema(), Revision = Revision };

    /// <summary>Returns true if a relay should replace another model with this one; otherwise, false.</summary>
    public bool Supersedes(in ModelOffer other)
    {
        bool bothExist = Run != 0 && other.Run != 0;
        if (bothExist && Run != other.Run)
            return new RunId { Number = other.Run }.Precedes(new() { Number = Run });
        if (Final.Nonce != other.Final.Nonce)
            return Final.Progress.IsAheadOf(other.Final.Progress);
        if (IsFinal && Revision != other.Revision)
            return Revision > other.Revision;
        return Progress.IsAheadOf(other.Progress);
    }
}
