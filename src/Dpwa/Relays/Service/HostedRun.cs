using Dpwa.Configuration;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Ranks;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Relays.Service;

/// <summary>A run that a <see cref="RelayHost"/> has open. It passes each request on to its relay, or tells the client why not.</summary>
/// <remarks>
/// The model stays on the disk until a request needs it, and is then loaded in the background. Without its model, a run admits
/// nobody, because its workers would start from scratch and overwrite the file.
/// </remarks>
internal sealed class HostedRun : IEndpointOwner
{
    /// <summary>The time for which a request waits for the model. Most models load sooner, and no client times out that soon.</summary>
    public static readonly TimeSpan MaxHold = TimeSpan.FromSeconds(1);

    /// <summary>The time after a failed load until the next attempt. The operator may have freed memory, or restored the file.</summary>
    public static readonly TimeSpan RetryAfter = TimeSpan.FromSeconds(30);

    private const int MaxDownloaders = 1024;

    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(10);

    private readonly Lock _lock = new();
    private readonly HashSet<ulong> _downloaders = [];
    private readonly Func<Relay, ValueTask> _loadModel;
    private readonly EndFile? _endFile;
    private volatile KeptState _state;
    private TimeSpan _retriesAt;

    /// <param name="relay">The relay, whose requests go through this object from now on.</param>
    /// <param name="endFile">The path of the <see cref="EndFile"/>; null to keep the end only in memory.</param>
    /// <param name="loadModel">Gives the relay its <see cref="Relay.RelayStore"/>, if models are kept. It may block.</param>
    /// <exception cref="IOException">The end file exists, but cannot be read at the moment.</exception>
    public HostedRun(Relay relay, string? endFile, Func<Relay, ValueTask> loadModel)
    {
        Relay = relay;
        _loadModel = loadModel;
        if (endFile is not null)
            _endFile = new EndFile(endFile, relay.Admission, Log);
        relay.Endpoint.Owner = this;
    }

    private enum KeptState
    {
        NotLoaded,
        Loading,
        Loaded,
        Unreadable,
    }

    private enum Purpose
    {
        /// <summary>A machine asks whether it can join, or for a rank.</summary>
        Join,

        /// <summary>Any request of a worker.</summary>
        Train,

        /// <summary>A tool downloads the model, or reports something that is stored with it.</summary>
        UseModel,

        /// <summary>The request needs no model. A machine that is in the run must keep its rank, and be able to report the end.</summary>
        Other,
    }

    public Relay Relay { get; }

    public string Name => Relay.Endpoint.Options.Run;

    /// <summary>The time at which the host has last found the run in use.</summary>
    public TimeSpan UsedAt { get; set; }

    public bool IsUnreadable => _state == KeptState.Unreadable;

    /// <summary>Whether the run goes on, and a machine holds a lease or has a worker that is connected.</summary>
    public bool HasMachines => Relay.Admission.End is null && (Relay.Admission.IsLive || Relay.CircuitBroker.Connected.Count > 0);

    /// <summary>Whether closing the run would lose something, or repeat a load.</summary>
    public bool IsBusy => _state == KeptState.Loading || Relay.RelayStore is { HasUnsaved: true } || _endFile is { HasUnsaved: true };

    /// <summary>Whether the last attempt to write the model or the end of the run has failed.</summary>
    public bool HasFailedToSave => Relay.RelayStore is { HasFailedToSave: true } || _endFile is { HasFailedToSave: true };

    /// <summary>Whether the run has read or written a file.</summary>
    public bool HasHadFiles =>
        IsUnreadable || _endFile is { IsOnDisk: true } || Relay.RelayStore is { Saved.Run: > 0 } or { CanContinue: false };

    private WorkerLog Log => Relay.Endpoint.Log;

    public void WriteRunHeader(ref WireWriter writer) => Relay.WriteRunHeader(ref writer);

    public async ValueTask AnswerAsync(Link link)
    {
        switch (PurposeOf(link))
        {
            case Purpose.Join:
                await CheckJoinAsync(link).ConfigureAwait(false);
                break;
            case Purpose.Train:
                await RequireModelAsync(link).ConfigureAwait(false);
                RefuseIfOnlyWeights(link);
                break;
            case Purpose.UseModel:
                await RequireModelAsync(link).ConfigureAwait(false);
                RefuseIfModelIsLost(link);
                RefuseToPullEarlierModel(link);
                break;
        }

        LogDownload(link);
        await Relay.AnswerAsync(link).ConfigureAwait(false);
    }

    /// <summary>Writes the end of the run, if an earlier attempt has failed. Returns false if the disk still lacks it.</summary>
    public bool TrySaveEnd() => _endFile?.TrySave() ?? true;

    private static Purpose PurposeOf(RankRequest? request)
    {
        // The last request of a machine is a probe that only tells the roster.
        if (request is null or { HasExited: true, Action: RankAction.Probe })
            return Purpose.Other;
        return request.Value.Action is RankAction.Probe or RankAction.Acquire ? Purpose.Join : Purpose.Other;
    }

    private static Exception Refuse(Link link, CloseReason reason, string why) => CloseFrames.Send(link.Duplex, reason, why);

    private Purpose PurposeOf(Link link)
    {
        if (link.Message.Type == MessageType.RankRequest)
            return PurposeOf(RankRequest.TryRead(link, Relay.Endpoint.Peers.WorkerCount));
        if (link.Record is not null)
            return Purpose.Train;
        return link.Message.Type is MessageType.ManifestRequest or MessageType.Ping or MessageType.Fetch ? Purpose.UseModel : Purpose.Other;
    }

    private async ValueTask CheckJoinAsync(Link link)
    {
        RefuseIfEnded(link);

        // The admission will turn this machine away because of another run. That must not make the relay hold two models.
        if (!Relay.Admission.IsLive && Relay.Admission.Occupant() is not null)
            return;
        await RequireModelAsync(link).ConfigureAwait(false);
        RefuseIfOnlyWeights(link);
        RefuseIfModelIsLost(link);
    }

    private void RefuseIfOnlyWeights(Link link)
    {
        if (Relay.RelayStore is { CanContinue: false })
            throw Refuse(link, CloseReason.OnlyWeights, "only the weights of the run can be read, not its progress");
    }

    /// <summary>Machines that are still in the run will replace a lost model. Without them, a new one would begin at step 0.</summary>
    private void RefuseIfModelIsLost(Link link)
    {
        if (Relay.RelayStore is { HasLostModel: true } && !HasMachines)
            throw Refuse(link, CloseReason.Unreadable, "the relay's files of the run are damaged");
    }

    /// <summary>The damaged file may have had the final model, and a user must not take an earlier one for that.</summary>
    private void RefuseToPullEarlierModel(Link link)
    {
        bool isPull = link.Message.Type == MessageType.ManifestRequest;
        if (isPull && !HasMachines && Relay.RelayStore is { HasEarlierModel: true })
            throw Refuse(link, CloseReason.Unreadable, "the relay's last save of the run is damaged or missing");
    }

    private void RefuseIfEnded(Link link)
    {
        RankAction? end = Relay.Admission.End?.Action;
        if (end == RankAction.Complete)
            throw Refuse(link, CloseReason.Complete, "the run is already complete");
        if (end == RankAction.Stop)
            throw Refuse(link, CloseReason.Stopped, "the run was stopped for good");
    }

    /// <exception cref="Transport.TransportException">The model is not in memory, and the client has been told why.</exception>
    private async ValueTask RequireModelAsync(Link link)
    {
        RpcEndpoint endpoint = Relay.Endpoint;
        if (TryBeginLoad())
            endpoint.Host.Run(LoadAsync);

        TimeSpan heldUntil = endpoint.Now + MaxHold;
        while (_state == KeptState.Loading && endpoint.Now < heldUntil)
            await endpoint.PauseAsync(PollInterval).ConfigureAwait(false);

        KeptState state = _state;
        if (state == KeptState.Loading)
            throw Refuse(link, CloseReason.Loading, "the relay is still loading the model of the run");
        if (state == KeptState.Unreadable)
            throw Refuse(link, CloseReason.Unreadable, "the relay cannot load the model of the run");
    }

    private bool TryBeginLoad()
    {
        lock (_lock)
        {
            bool mayRetry = _state == KeptState.Unreadable && Relay.Endpoint.Now >= _retriesAt;
            if (_state != KeptState.NotLoaded && !mayRetry)
                return false;
            _state = KeptState.Loading;
            return true;
        }
    }

    private async ValueTask LoadAsync()
    {
        try
        {
            await _loadModel(Relay).ConfigureAwait(false);
            _state = KeptState.Loaded;
        }
        catch (Exception e)
        {
            // Whatever is wrong with one run's files must not affect the other runs.
            Log.Sometimes("load", e.Message)?.CannotOpenRun(e.Message);
            lock (_lock)
            {
                _retriesAt = Relay.Endpoint.Now + RetryAfter;
                _state = KeptState.Unreadable;
            }
        }
    }

    /// <summary>Logs once that a client downloads the relay's model, or that <c>dpwa pull</c> calls the workers for theirs.</summary>
    private void LogDownload(Link link)
    {
        string client = link.Duplex.Identity ?? "";
        bool isPull = client.StartsWith(RelayHost.PullPrefix, StringComparison.Ordinal);
        bool callsWorker = isPull && link.Message.Type == MessageType.CircuitRequest && HasMachines;
        if (link.Message.Type != MessageType.Fetch && !callsWorker)
            return;
        if (IsNewDownloader(NameHash.Of($"{client} {link.Message.Incarnation} {link.Duplex.Source}")))
            Log.ModelIsDownloaded(isPull ? "'dpwa pull'" : UntrustedText.Printable(client), link.Duplex.Remote);
    }

    /// <summary>Unlike <see cref="WorkerLog.Once"/>, this forgets old clients, so that the log still shows new ones after a year.</summary>
    private bool IsNewDownloader(ulong client)
    {
        lock (_lock)
        {
            if (_downloaders.Count > MaxDownloaders)
                _downloaders.Clear();
            return _downloaders.Add(client);
        }
    }
}
