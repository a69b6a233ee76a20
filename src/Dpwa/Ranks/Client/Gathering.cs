using Dpwa.Configuration;

namespace Dpwa.Ranks.Client;

/// <summary>Waits for the other machines. Without that, a short run could end before the user has pasted the token.</summary>
internal static class Gathering
{
    /// <summary>The longest wait in a run that is still gathering machines, unless the user has chosen one.</summary>
    public static readonly TimeSpan DefaultWait = TimeSpan.FromMinutes(5);

    /// <summary>The time between two checks of the latest answers.</summary>
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(50);

    /// <summary>The time after which the user is told about the wait.</summary>
    private static readonly TimeSpan ReportAfter = TimeSpan.FromSeconds(1.5);

    /// <summary>Waits until all ranks are held or a machine has started its workers, and reports each worker that joins.</summary>
    /// <param name="keeper">Has the answers of the run.</param>
    /// <param name="workers">The world size.</param>
    /// <param name="wait">The time after which the training begins without the others; null to let the run decide.</param>
    /// <param name="isGathering">See <see cref="RankSearch.IsGathering"/>.</param>
    /// <param name="say">Receives the messages for the user.</param>
    /// <param name="ct">Ends the wait.</param>
    /// <exception cref="DpwaJoinException">The run has stopped answering before it began.</exception>
    public static async Task WaitAsync(
        LeaseKeeper keeper, int workers, TimeSpan? wait, bool isGathering, Action<string> say, CancellationToken ct)
    {
        TimeSpan limit = wait ?? (isGathering ? DefaultWait : TimeSpan.Zero);
        HashSet<int> present = [.. keeper.Leases.Select(lease => lease.Rank)];
        long start = keeper.Time.GetTimestamp();
        bool hasSaidWait = false;

        // With a relay, machines come whenever they like, so it is no news who is there already.
        Action<string> sayIfWaiting = limit > TimeSpan.Zero ? say : static _ => { };
        for (; !ct.IsCancellationRequested && !keeper.Lost.IsCompleted; await Task.Delay(Pause, keeper.Time, CancellationToken.None))
        {
            RankAnswer[] answers = [.. keeper.Replies.Select(reply => reply.Answer).OfType<RankAnswer>()];
            bool hasStarted = answers.Any(answer => answer.HasStarted);

            // A machine that joins a running training has not waited for anyone, so it does not list the others.
            if (hasSaidWait || !hasStarted)
                ReportNewWorkers(answers, present, workers, sayIfWaiting);
            if (hasStarted || present.Count >= workers || keeper.Stopped.IsCompleted)
                return;

            // Until the first renewal has been answered or has failed, nothing is known about the other machines.
            if (keeper.Replies.Count == 0 && wait != TimeSpan.Zero)
                continue;
            TimeSpan waited = keeper.Time.GetElapsedTime(start);
            if (waited >= limit)
            {
                if (limit > TimeSpan.Zero && answers is [])
                    throw new DpwaJoinException($"Cannot join the run: {RankContacts.Explain(keeper.Replies.First())}");
                sayIfWaiting($"The run starts with {present.Count} of {workers} workers. The others can still join later.");
                return;
            }

            if (!hasSaidWait && waited > ReportAfter)
            {
                hasSaidWait = true;
                say($"Waiting up to {limit.TotalSeconds:0} s for the other workers to join. Pass --wait 0 to start immediately.");
            }
        }
    }

    /// <summary>Adds the ranks that are held to <paramref name="present"/>, and reports each new one.</summary>
    private static void ReportNewWorkers(RankAnswer[] answers, HashSet<int> present, int workers, Action<string> say)
    {
        foreach ((int rank, bool isHeld) in answers.SelectMany(answer => answer.Held.Index()))
        {
            if (!isHeld || present.Contains(rank))
                continue;
            present.Add(rank);
            say($"{WorkerNames.NameOf(rank)} joined ({present.Count} of {workers} workers).");
        }
    }
}
