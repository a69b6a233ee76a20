using Dpwa.Membership;
using Dpwa.Training;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;

namespace Dpwa.Hosting;

/// <summary>Ends a worker that finds another key at an address of its run when it starts. It would otherwise train alone.</summary>
/// <remarks>
/// Only the answers to its own first attempts count, so whoever connects to it or starts later cannot end it. A token's addresses are
/// checked when a machine asks for its ranks.
/// </remarks>
internal sealed class KeyCheck(RpcEndpoint endpoint, Heartbeats heartbeats)
{
    /// <summary>The maximum number of addresses that <see cref="BeginStep"/> tries.</summary>
    private const int MaxPeers = 16;

    /// <summary>The time in which workers that have started together meet.</summary>
    private static readonly TimeSpan TimeToMeet = TimeSpan.FromSeconds(4);

    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(20);

    private volatile bool _hasJudged;
    private volatile bool _hasStepped;

    /// <summary>The reason why this worker must not go on, or null.</summary>
    public string? Refusal { get => Volatile.Read(ref field); private set => Volatile.Write(ref field, value); }

    /// <summary>A later training of a program belongs to the run that was there first.</summary>
    private bool IsExempt => endpoint.Options.HasToken || heartbeats.Id.Number > 1;

    /// <summary>At the first step, checks the peers in the background unless a join has. No step waits for that.</summary>
    public void BeginStep()
    {
        if (_hasStepped)
            return;
        _hasStepped = true;
        if (_hasJudged || !endpoint.Host.Authenticates || IsExempt)
            return;
        foreach (WorkerAddress peer in endpoint.Peers.Ids.SelectMany(endpoint.Peers.AddressesOf).Take(MaxPeers))
            endpoint.Host.Run(() => TryAsync(peer));
    }

    /// <summary>Returns the reason why this worker must not train; null if it may.</summary>
    /// <param name="attempts">How the first attempts to reach the peers have ended.</param>
    public async ValueTask<string?> JudgeAsync((WorkerAddress? Peer, Failure Failure)[] attempts)
    {
        // A peer that is busy with its own start may need longer for the handshake, and is then tried again at the first step.
        _hasJudged = attempts.All(attempt => attempt.Failure.Kind != FailureKind.TimedOut);
        bool isOpen = Refusal is null && !_hasStepped && !IsExempt;
        if (isOpen && attempts.FirstOrDefault(attempt => HasOtherKey(attempt.Failure)) is ({ } stranger, Failure failure))
            await AwaitOwnRunAsync(stranger, failure).ConfigureAwait(false);
        return Refusal;
    }

    private static bool HasOtherKey(in Failure failure) => failure.Identity
        is IdentityFault.OtherAuthority or IdentityFault.Encrypted or IdentityFault.NotEncrypted or IdentityFault.NoCertificate;

    private async ValueTask TryAsync(WorkerAddress peer)
    {
        try
        {
            (await endpoint.Host.ConnectAsync(peer).ConfigureAwait(false)).Dispose();
        }
        catch (TransportException e)
        {
            if (HasOtherKey(e.Failure))
                endpoint.RunInBackground(() => AwaitOwnRunAsync(peer, e.Failure));
        }
    }

    private async Task AwaitOwnRunAsync(WorkerAddress stranger, Failure failure)
    {
        TimeSpan due = endpoint.Now + TimeToMeet;
        while (!HasMetOwnRun(stranger) && !endpoint.IsClosing)
        {
            if (endpoint.Now >= due)
            {
                Refusal ??= failure.Text;
                return;
            }

            await endpoint.PauseAsync(Pause).ConfigureAwait(false);
        }
    }

    /// <summary>
    /// The workers of one machine always share a key. If they start next to another machine with another one, the user has most likely
    /// not copied it, and each machine would train a model of its own.
    /// </summary>
    private bool HasMetOwnRun(WorkerAddress stranger)
    {
        string? here = endpoint.Peers.Find(endpoint.Id)?.Host;
        bool IsHere(WorkerAddress? worker) => string.Equals(worker?.Host, here, StringComparison.OrdinalIgnoreCase);
        IEnumerable<ulong> met = endpoint.Peers.Ids.Where(id => endpoint.Peers.Record(id) is { Incarnation: not 0 });
        if (met.Any(id => IsHere(stranger) || !IsHere(endpoint.Peers.Find(id))))
            return true;

        // Workers that do not join take their first steps at once, so only those of an earlier start show that the run is under way.
        var own = new Arrival(endpoint.Incarnation, heartbeats.Rank, endpoint.Name);
        return heartbeats.View.Live.Any(peer => peer.HasStepped && !(_hasStepped && own.IsTogetherWith(Arrival.Of(peer))));
    }
}
