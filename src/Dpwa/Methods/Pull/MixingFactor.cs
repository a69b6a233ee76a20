using Dpwa.Execution;
using Dpwa.Monitoring;
using Dpwa.Progress;
using Dpwa.Replication;

namespace Dpwa.Methods.Pull;

/// <summary>
/// Computes the factor with which a peer's parameters are averaged, from clocks and losses (<c>interpolation</c> and
/// <c>divergence_threshold</c>), or with the user's <see cref="GossipRule"/>. Reports an invalid factor and an unusable loss
/// once.
/// </summary>
internal sealed class MixingFactor(WorkerContext context, ReplicaLedgers ledgers)
{
    /// <summary>Whether losses are used, so that invalid ones matter.</summary>
    private bool UsesLoss => context.Options.Interpolation == "loss" || context.Options.DivergenceThreshold > 0;

    /// <summary>
    /// Computes the mixing factor. Returns an error message, or null on success. It never throws, because an exception from
    /// a user's rule must not leave <c>UpdateWait</c> blocked.
    /// </summary>
    public string? Compute(ModelInfo theirs, TimeSpan age, double loss, out double a)
    {
        a = Configured(ledgers.Version.Clock, theirs.Clock, loss, theirs.Loss);
        if (context.Options.Rule is not { } rule)
            return null;

        string problem;
        try
        {
            a = rule.Factor(new(ledgers.Version.Clock, theirs.Clock, loss, theirs.Loss, age, a));
            if (a is >= 0 and <= 1)
                return null;
            problem = $"the rule {rule.GetType().Name} returned {a}; a mixing factor must be between 0 and 1";
        }
        catch (Exception e)
        {
            problem = $"the rule {rule.GetType().Name} failed: {e.Message}";
        }

        context.Log.Once("factor")?.FactorFailed(problem);
        return problem;
    }

    /// <summary>Returns why this worker's loss cannot be used, or null.</summary>
    public string? ProblemOf(double loss)
    {
        if (Accepts(loss))
            return null;
        string user = context.Options.Interpolation == "loss" ? "interpolation 'loss'" : "divergence_threshold";
        string problem = $"the loss is {loss}, but {user} needs a finite, non-negative number, so this step has no exchange";
        context.Log.Once("loss")?.FactorFailed(problem);
        return problem;
    }

    /// <summary>Returns a failure if a peer's loss cannot be used.</summary>
    public Failure JudgeLossOf(ModelInfo theirs)
    {
        if (Accepts(theirs.Loss))
            return default;
        string peer = context.Describe(theirs.Sender);
        return new(FailureKind.BadState, $"{peer} reported the loss {theirs.Loss}, which must be finite and non-negative");
    }

    /// <summary>
    /// Returns the factor of the original's three methods: constant, <c>c_j / (c_i + c_j)</c> or <c>l_i / (l_i + l_j)</c>. While
    /// this worker's loss is below the divergence threshold t, it is multiplied by <c>l_i / t</c>.
    /// </summary>
    private double Configured(double clock, double peerClock, double loss, double peerLoss)
    {
        double factor = context.Options.Interpolation switch
        {
            "clock" => Share(peerClock, clock),
            "loss" => Share(loss, peerLoss),
            _ => context.Options.ConstantValue,
        };
        double threshold = context.Options.DivergenceThreshold;
        if (threshold > 0 && loss < threshold)
            factor *= loss / threshold;
        return factor;
    }

    /// <summary>Returns <c>part / (part + other)</c>, or ½ if that is undefined (0/0).</summary>
    private static double Share(double part, double other)
    {
        if (part == 0 && other == 0)
            return 0.5;

        // Halved before adding, because the sum of two finite numbers may overflow.
        return part / 2 / (part / 2 + other / 2);
    }

    private bool Accepts(double loss) => !UsesLoss || (double.IsFinite(loss) && loss >= 0);
}
