namespace Dpwa.Policies;

/// <summary>
/// Decides when the training thread waits for the network. With non-IID data, the next gradient should include the result
/// of the next exchange, so the thread waits if that takes at most 5 % of a step.
/// </summary>
internal sealed class TrainerWaitPolicy(DpwaOptions options, StepTimer steps)
{
    /// <summary>
    /// The maximum number of exchanges to wait for in a step. With two, eight workers match the result of an all-reduce.
    /// </summary>
    private const int MaxExchanges = 2;

    private static readonly TimeSpan MinWait = TimeSpan.FromMilliseconds(1);

    /// <summary>The mean duration of an exchange; zero until one has been measured.</summary>
    private TimeSpan _exchange;

    /// <summary>Records the duration of an exchange that this worker has begun.</summary>
    public void Exchanged(TimeSpan duration) => _exchange = StepTimer.Smooth(_exchange, duration);

    /// <summary>Returns how long the training thread waits for one more exchange; null if it does not.</summary>
    /// <param name="isNonIid">Whether the data are non-IID.</param>
    /// <param name="exchanges">The number of exchanges for which it has waited in this step.</param>
    /// <param name="waited">The time that they have taken.</param>
    public TimeSpan? NextWait(bool isNonIid, int exchanges = 0, TimeSpan waited = default)
    {
        bool isAllowed = options is { Policies.WaitForExchange: true, FetchProbability: >= 1 };
        if (!isAllowed || !isNonIid)
            return null;
        if (exchanges >= MaxExchanges)
            return null;

        TimeSpan left = steps.Budget - waited;
        bool fitsInBudget = _exchange > TimeSpan.Zero && _exchange <= left;
        if (!fitsInBudget)
            return null;
        return left > MinWait ? left : MinWait;
    }
}
