using Dpwa.Cli.Watch;
using Dpwa.Configuration;
using Dpwa.Rpc;
using Dpwa.Runtime;

namespace Dpwa.Cli.Join;

/// <summary>Requests ranks from the worker that a token names.</summary>
internal static class Admission
{
    /// <summary>The longest time for which a new machine tries to reach a run.</summary>
    private static readonly TimeSpan MaxTimeout = TimeSpan.FromSeconds(20);

    private static readonly TimeSpan RetryPause = TimeSpan.FromSeconds(1);

    /// <summary>Reserves a free rank and returns its worker name.</summary>
    /// <param name="options">The run's options, including its key.</param>
    /// <param name="inviter">The worker to ask.</param>
    /// <param name="needed">The number of ranks that this machine still needs, including this one.</param>
    /// <param name="wait">The maximum time to wait.</param>
    /// <param name="say">Receives a message for the user if the first attempt fails.</param>
    /// <exception cref="LaunchException">The inviter does not respond or belongs to another run, or all ranks are taken.</exception>
    public static async Task<string> AskAsync(DpwaOptions options, WorkerAddress inviter, int needed, TimeSpan wait, Action<string> say)
    {
        using WorkerQuery query = Operator.Of(options, options.Timeout).Query(inviter, options);
        (long start, ulong number) = (TimeProvider.System.GetTimestamp(), BitConverter.ToUInt64(Guid.NewGuid().ToByteArray()));
        int workers = options.Discovery!.Gossip!.Value;
        TimeSpan timeout = wait < MaxTimeout ? wait : MaxTimeout;
        for (bool isFirst = true; ; isFirst = false)
        {
            try
            {
                uint oneBasedRank = await query.AskForRankAsync(number, needed);
                if (oneBasedRank == 0 || oneBasedRank > workers) throw Full(workers, needed);
                return WorkerNames.NameOf((int)oneBasedRank - 1);
            }
            catch (TransportException e)
            {
                if (!e.Failure.IsAway || TimeProvider.System.GetElapsedTime(start) >= timeout) throw Explain(e.Failure, inviter);
                if (isFirst) say($"{inviter.Address} is not responding. Retrying for up to {timeout.TotalSeconds:0} s.");
            }

            await Task.Delay(RetryPause);
        }
    }

    /// <summary>Returns true if a worker of the run responds now; otherwise, false.</summary>
    public static async Task<bool> AnswersAsync(DpwaOptions options, WorkerAddress worker)
    {
        using WorkerQuery query = Operator.Of(options, options.Timeout).Query(worker, options);
        try
        {
            await query.AskAsync(withSketch: false, CancellationToken.None);
            return true;
        }
        catch (TransportException)
        {
            return false;
        }
    }

    /// <summary>Returns the error for a failed attempt to reach a run, with its remedy.</summary>
    public static LaunchException Explain(in Failure failure, WorkerAddress inviter) => new(failure switch
    {
        { IsAway: true } => $"""
            Cannot join the run: {failure.Text}.
            - Check that the run is still active. If that machine has failed, get a new token with 'dpwa invite' on another one.
            - Check that its firewall allows port {inviter.Port}.
            - If {inviter.Host} is not reachable from here, pass --address on the inviting machine, or --via HOST:PORT on this one.
            """,
        { Identity: IdentityFault.OtherAuthority or IdentityFault.Encrypted } =>
            $"The token does not belong to the run at {inviter.Address}. Run 'dpwa invite' on that machine to get the current token.",
        { Identity: IdentityFault.OtherName } =>
            $"The worker at {inviter.Address} is not {inviter.Name}. Run 'dpwa invite' on that machine to get a token for it.",
        _ => $"Cannot join the run: {failure.Sentence}.",
    });

    private static LaunchException Full(int workers, int needed) => new(needed > 1
        ? $"Cannot join the run: fewer than {needed} of its {workers} ranks are free. Choose a lower value for --local."
        : $"Cannot join the run: all {workers} ranks are taken. To replace a lost worker, pass its name with --names. "
            + "'dpwa status' on another machine shows which worker is not responding.");
}
