using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Relays;

namespace Dpwa.Join;

/// <summary>Holds back a worker with a token until it has reached the run that has given its machine a rank.</summary>
/// <remarks>A request for a rank is so small that it passes where the training's traffic does not. The worker would train alone.</remarks>
/// <param name="context">This worker.</param>
/// <param name="heartbeats">Its peers.</param>
/// <param name="relays">The addresses of the token; null without one.</param>
/// <param name="expectsContact">Returns true for each of this machine's workers, if a relay or a live run has admitted them.</param>
/// <param name="made">Makes that false for this worker from now on, also after a restart.</param>
internal sealed class FirstContact(
    WorkerContext context, Heartbeats heartbeats, RendezvousSessions? relays, Func<string, bool> expectsContact, Action made)
{
    private static readonly TimeSpan MaxWait = TimeSpan.FromSeconds(40);
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(10);

    private TimeSpan? _dueAt;

    private bool IsMade => relays!.HasReachedRelay || heartbeats.View.Peers.Any(peer => peer.HasJoined && !expectsContact(peer.Name));

    /// <summary>Returns the reason why this worker must not train; null if it may.</summary>
    public async ValueTask<string?> AwaitAsync()
    {
        if (relays is null || !expectsContact(context.Name))
            return null;
        _dueAt ??= context.Now + MaxWait;
        while (!IsMade && !context.IsClosing)
        {
            if (context.Now >= _dueAt)
                return Refusal();
            await context.PauseAsync(Pause).ConfigureAwait(false);
        }

        if (IsMade)
            made();
        return null;
    }

    private string Refusal()
    {
        string last = relays!.LastFailure is { Exists: true } failure ? $" ({failure.Text})" : "";
        return $"its machine has a rank, but the worker has reached neither the relay nor a peer in {MaxWait.TotalSeconds:0} s{last}. "
            + "They may have exited, or a firewall or a proxy may block this program. A VPN or a tunnel may also drop large packets: "
            + "then lower the MTU of this machine's interface, for example to 1280";
    }
}
