using Dpwa.Cli.Watch;
using Dpwa.Configuration;
using Dpwa.Rpc;
using Dpwa.Runtime;

namespace Dpwa.Cli.Join;

/// <summary>Asks the worker in a token for places in its training.</summary>
internal static class Admission
{
    /// <summary>The longest time for which a new machine tries to reach a training.</summary>
    private static readonly TimeSpan MaxTimeout = TimeSpan.FromSeconds(20);

    private static readonly TimeSpan RetryPause = TimeSpan.FromSeconds(1);

    /// <summary>Returns the name of a free place.</summary>
    /// <param name="options">The training, with its key.</param>
    /// <param name="inviter">The worker to ask.</param>
    /// <param name="needed">The number of places that this machine still needs, including this one.</param>
    /// <param name="wait">How long the user wants to wait at most.</param>
    /// <param name="say">Receives a message for the user when the first try has failed.</param>
    /// <exception cref="LaunchException">Nobody answers, another training does, or all places are taken.</exception>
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
                uint place = await query.AskForRankAsync(number, needed);
                return place > 0 && place <= workers ? WorkerNames.NameOf((int)place - 1) : throw Full(workers, needed);
            }
            catch (TransportException e)
            {
                if (!e.Failure.IsAway || TimeProvider.System.GetElapsedTime(start) >= timeout) throw Explain(e.Failure, inviter);
                if (isFirst) say($"Nobody answers at {inviter.Address}. Trying again for {timeout.TotalSeconds:0} s.");
            }

            await Task.Delay(RetryPause);
        }
    }

    /// <summary>Returns true if a worker of the training answers now; otherwise, false.</summary>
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

    /// <summary>Returns the error for a failed attempt to reach a training, with its remedy.</summary>
    public static LaunchException Explain(in Failure failure, WorkerAddress inviter) => new(failure switch
    {
        { IsAway: true } => $"""
            Cannot join: {failure.Text}.
            - Does the training still run there? If that machine has failed, run 'dpwa invite' on another one that can be reached.
            - Does its firewall allow port {inviter.Port}?
            - Is {inviter.Host} its address from here? If not, invite with --address, or add --via HOST:PORT to this line.
            """,
        { Identity: IdentityFault.OtherAuthority or IdentityFault.Encrypted } =>
            $"The token is of another training than the one at {inviter.Address}. Run 'dpwa invite' on that machine for the present line.",
        { Identity: IdentityFault.OtherName } =>
            $"Another worker than {inviter.Name} answers at {inviter.Address}. Run 'dpwa invite' on that machine for its own line.",
        _ => $"Cannot join: {failure.Sentence}.",
    });

    private static LaunchException Full(int workers, int needed) => new(needed > 1
        ? $"Fewer than {needed} of the {workers} places of this training are free. Choose a lower number for --local."
        : $"All {workers} places of this training are taken. If this machine replaces one that is lost, add --names with the name of "
            + "its worker. 'dpwa status' on another machine shows which one does not answer.");
}
