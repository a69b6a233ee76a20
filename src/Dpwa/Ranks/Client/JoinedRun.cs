using Dpwa.Configuration;
using Dpwa.Discovery;
using Dpwa.Hosting;
using Dpwa.Monitoring;
using Dpwa.Storage;
using Dpwa.Transport;
using Dpwa.Transport.Sockets;

namespace Dpwa.Ranks.Client;

/// <summary>
/// This machine's part of a run that machines join with a token. It holds ranks for the local workers, and writes the
/// configuration with which they and <c>dpwa status</c> find their peers.
/// </summary>
/// <remarks>
/// Before the workers start, <see cref="EnterAsync"/> gets their ranks and <see cref="MeetAsync"/> waits for the other
/// machines. While they train, <see cref="WatchAsync"/> saves the addresses of their peers, and a <see cref="LeaseKeeper"/>
/// renews the ranks in the background. Everything that a later launch needs to rejoin is on the disk, in a
/// <see cref="JoinState"/>.
/// </remarks>
internal sealed class JoinedRun : IAsyncDisposable
{
    /// <summary>The time between two queries for the addresses that the first local worker knows.</summary>
    private static readonly TimeSpan RememberEvery = TimeSpan.FromSeconds(2);

    /// <summary>The time after which the state is written again. Otherwise, that of a long run would be deleted as unused.</summary>
    private static readonly TimeSpan RefreshEvery = TimeSpan.FromDays(1);

    /// <summary>The time between two checks whether the other machines have learned that the run starts.</summary>
    private static readonly TimeSpan CheckEvery = TimeSpan.FromMilliseconds(50);

    private readonly JoinRequest _request;
    private readonly JoinState _saved;
    private readonly Action<DpwaOptions> _writeConfig;
    private readonly LocalAddresses _local;
    private readonly DpwaOptions _settings;
    private readonly RankContacts _contacts;
    private readonly LeaseKeeper _leaseKeeper;
    private SocketHost? _rankServerHost;
    private Admission? _admission;
    private bool _goesAlone;
    private bool _isGathering;
    private bool _relayHadModel;

    private JoinedRun(JoinRequest request, JoinState saved, LocalAddresses local, DpwaOptions settings, Action<DpwaOptions>? writeConfig)
    {
        _request = request;
        _saved = saved;
        _local = local;
        _writeConfig = writeConfig ?? saved.WriteConfig;
        EarlierStarts = saved.Record.Starts;
        _settings = settings with
        {
            ClusterKey = new(saved.KeyFile),
            Tls = null,
            Discovery = new() { Gossip = request.Token.Workers, Seeds = [.. local.Rendezvous.Select(address => address.Address)] },
            Workers = [],
            Source = null,
        };
        _contacts = new(Operator.Of(_settings, _settings.Timeout), local.Rendezvous, () => KnownPeers);
        _leaseKeeper = new(_contacts);
    }

    /// <summary>This machine's state of the run.</summary>
    public JoinState Saved => _saved;

    /// <summary>The number of times that earlier launches have started this machine's workers in this run.</summary>
    public int EarlierStarts { get; private set; }

    /// <inheritdoc cref="RankSearch.HadStarted"/>
    public bool HadStarted { get; private set; }

    /// <inheritdoc cref="HeldRank.ExpectsContact"/>
    public bool ExpectsContact { get; private set; }

    /// <summary>Whether the relay has had a model. The workers must not start from scratch then, even while it is down.</summary>
    public bool RelayHasModel => _relayHadModel |= _leaseKeeper.Replies.Any(reply => reply.Answer is { HasModel: true });

    /// <summary>Whether the run has had workers before this launch, on this machine or on another.</summary>
    public bool ContinuesRun => EarlierStarts > 0 || HadStarted || RelayHasModel;

    public IReadOnlyList<string> Names => [.. _saved.Record.Leases.Select(lease => lease.Name)];

    /// <summary>Messages for the user about what was decided.</summary>
    public List<MessageLine> Notes { get; } = [];

    /// <summary>The sentence that names this machine's workers.</summary>
    public string Share { get; private set; } = "";

    /// <inheritdoc cref="LeaseKeeper.Lost"/>
    public Task<RankLease> Lost => _leaseKeeper.Lost;

    /// <inheritdoc cref="RankContacts.Stopped"/>
    public Task<string> Stopped => _contacts.Stopped;

    private IEnumerable<WorkerAddress> KnownPeers =>
        AddressList.TryDecodeBase64(_saved.Record.Addresses, _request.Token.Workers) ?? [];

    /// <summary>The options with all addresses that are known. Two machines behind routers may have the same one.</summary>
    public DpwaOptions Options => _settings with
    {
        OutageTimeout = _goesAlone ? TimeSpan.Zero : _settings.OutageTimeout,
        Workers =
        [
            .. Names.Select(_local.Of).Concat(KnownPeers)
                .DistinctBy(worker => worker.Name).DistinctBy(worker => worker.Address, StringComparer.OrdinalIgnoreCase)
                .OrderBy(worker => WorkerNames.IndexOf(worker.Name, _request.Token.Workers)),
        ],
    };

    /// <summary>Gets ranks for this machine, which may mean waiting for the run, and writes the configuration.</summary>
    /// <param name="request">The request.</param>
    /// <param name="settings">The user's configuration. Its workers and its encryption are replaced.</param>
    /// <param name="writeConfig">Receives the <see cref="Options"/> whenever they change; null to keep them with the state.</param>
    /// <param name="say">Receives the messages for the user while this machine waits.</param>
    /// <exception cref="DpwaJoinException">This machine cannot take part, or the run has ended.</exception>
    public static async Task<JoinedRun> EnterAsync(
        JoinRequest request, DpwaOptions settings, Action<DpwaOptions>? writeConfig, Action<string> say, CancellationToken ct)
    {
        settings = settings with { Cluster = request.Token.Cluster, Run = request.Run ?? settings.Run };
        var saved = JoinState.Open(request, settings.Scope);
        JoinedRun? joined = null;
        try
        {
            saved.WriteKey(request.Token.Key);

            // The wait for a rank may be interrupted, and the next launch finds this folder only by its record.
            saved.Save(same => same);
            int count = request.Names.Count > 0 ? request.Names.Count : request.Local ?? Math.Max(1, saved.Record.Leases.Length);
            LocalAddresses local = await LocalAddresses.ChooseAsync(request, count, saved.Record.Port);
            joined = new JoinedRun(request, saved, local, settings, writeConfig);

            if (request.Note is { } note)
                joined.Notes.Add(MessageLine.Information(note));
            if (settings.Source is { } file)
                joined.Notes.Add(MessageLine.Debug($"This run uses the settings in {file}, except for its workers and encryption."));
            if (saved.Record.IsFinished)
                await joined.ReopenAsync();
            joined.OpenRankServer();
            await joined.TakeRanksAsync(count, say, ct);
            return joined;
        }
        catch
        {
            if (joined is null)
                saved.Dispose();
            else
                await joined.DisposeAsync();
            throw;
        }
    }

    /// <summary>Waits for the other machines if that is wanted, and frees the port of the first worker.</summary>
    /// <exception cref="DpwaJoinException">The run has stopped answering.</exception>
    public async Task MeetAsync(Action<string> say, CancellationToken ct)
    {
        await Gathering.WaitAsync(_leaseKeeper, _request.Token.Workers, _request.Wait, _isGathering, say, ct);
        if (ct.IsCancellationRequested || Stopped.IsCompleted)
            return;
        _leaseKeeper.Start();
        if (_admission is not null && _request.Wait != TimeSpan.Zero && Names.Count < _request.Token.Workers)
            await AwaitStartOfAllAsync(_admission, ct);
        await CloseRankServerAsync();
    }

    /// <summary>
    /// Stores the addresses that this machine's first worker learns, so that a restart needs no particular machine. If that worker reports
    /// two processes with a name of this machine, the leases decide which one stays.
    /// </summary>
    /// <param name="markKeptModel">Called at once and then regularly if <see cref="RelayHasModel"/>.</param>
    /// <param name="ct">Ends the watch.</param>
    public async Task WatchAsync(Action markKeptModel, CancellationToken ct)
    {
        DpwaOptions options = Options;
        using WorkerQuery query = Operator.Of(options, options.Timeout).Query(new(Names[0], "127.0.0.1", _saved.Record.Port));
        while (!ct.IsCancellationRequested)
        {
            if (RelayHasModel)
                markKeptModel();
            await Task.Delay(RememberEvery, ct).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            try
            {
                WorkerStatus status = await query.AskAsync(withSketch: false, ct);
                Remember(status.Peers);
                foreach (RankLease lease in _leaseKeeper.Leases.Where(lease => status.DuplicateNames.Contains(lease.Name)))
                    await _leaseKeeper.DefendAsync(lease);
            }
            catch (TransportException)
            {
                // The worker is starting, or has ended.
            }
        }
    }

    /// <summary>Stores that a worker starts, so that the restart count continues if this machine rejoins.</summary>
    public void RecordStart(int restartCount)
    {
        if (restartCount >= _saved.Record.Starts)
            BestEffort.Run(() => _saved.Save(saved => saved with { Starts = Math.Max(saved.Starts, restartCount + 1) }));
    }

    /// <summary>Stores that this machine's workers have succeeded, so that it does not train again by mistake.</summary>
    public void Finish(bool isFinished = true)
    {
        if (isFinished != _saved.Record.IsFinished)
            BestEffort.Run(() => _saved.Save(saved => saved with { IsFinished = isFinished }));
    }

    /// <inheritdoc cref="LeaseKeeper.ReportEndAsync"/>
    public Task ReportEndAsync(RankAction end, Action<string> say, CancellationToken ct) => _leaseKeeper.ReportEndAsync(end, say, ct);

    public async ValueTask DisposeAsync()
    {
        _leaseKeeper.Dispose();
        await _contacts.ReportExitAsync();
        await CloseRankServerAsync();
        _saved.Dispose();
    }

    /// <summary>Rejoins a run that this machine has completed, if others still run it, for example after a failure.</summary>
    /// <exception cref="DpwaJoinException">The run is over.</exception>
    private async Task ReopenAsync()
    {
        RankReply[] replies = await _contacts.ProbeAsync(_contacts.Rendezvous);
        if (replies.All(reply => reply.Answer is null))
        {
            throw new DpwaJoinException("The run of this token has already ended: this machine's workers have finished, and "
                + $"{_request.Token.Addresses[0]} no longer responds. To train again, create a new token.");
        }

        _saved.Save(saved => saved with { IsFinished = false });
        if (!replies.Any(reply => reply.Answer is { HasStarted: true }))
            ForgetRun();
    }

    /// <summary>Forgets a run that the relay's operator has deleted. The one with the same name is new.</summary>
    private void ForgetRun()
    {
        _saved.Save(saved => saved with { Leases = [], Addresses = "", Starts = 0, RunIds = [], Command = [.. _request.Command] });
        EarlierStarts = 0;
    }

    /// <summary>Answers at this machine's address in the token until its first worker does, so that machines can join meanwhile.</summary>
    private void OpenRankServer()
    {
        if (!_local.HostsRendezvous)
            return;
        _rankServerHost = new(_settings, RankServer.Name);
        bool isNew = _request.Invites && Names.Count == 0;
        var server = new RankServer(_settings, _rankServerHost, isNew, isGathering: _request.Invites);
        _admission = server.Admission;
        _admission.Owner = _contacts.Machine;
        WorkerAddress address = _local.Of(RankServer.Name, 0);
        WorkerListener.Open(_rankServerHost, address, _settings, server.Endpoint.Log, server.Endpoint.Connections.AcceptedAsync);
    }

    /// <summary>Keeps the rank server open until the other machines have learned from it that the run starts.</summary>
    private async Task AwaitStartOfAllAsync(Admission admission, CancellationToken ct)
    {
        // A machine that is still waiting for further ranks must not hold the others up for long.
        long began = _contacts.Time.GetTimestamp();
        while (!admission.HaveAllStarted && !ct.IsCancellationRequested && _contacts.Time.GetElapsedTime(began) < 2 * Admission.LeaseTime)
            await Task.Delay(CheckEvery, _contacts.Time, CancellationToken.None);
    }

    private ValueTask CloseRankServerAsync() => Interlocked.Exchange(ref _rankServerHost, null)?.DisposeAsync() ?? default;

    private async Task TakeRanksAsync(int count, Action<string> say, CancellationToken ct)
    {
        RankLease[] earlier = _saved.Record.Leases;
        var search = new RankSearch(_contacts, _request.Wait, say, ct) { FinishedRuns = JoinState.FinishedRuns(_settings.Cluster) };
        for (int i = 0; i < count; i++)
        {
            int? wanted = _request.Names.Count > 0 ? WorkerNames.IndexOf(_request.Names[i], _request.Token.Workers) : null;
            IEnumerable<RankLease> fitting = wanted is null ? earlier.Skip(i) : earlier.Where(lease => lease.Rank == wanted);
            RankLease? previous = fitting.Cast<RankLease?>().FirstOrDefault();
            RankLease acquired = await search.AcquireAsync(previous, wanted);
            _leaseKeeper.Add(acquired);
            if (i == 0)
                HadStarted = search.HadStarted;
        }

        _goesAlone = search.GoesAlone;
        ExpectsContact = HadStarted || search.HasReachedRelay;
        _isGathering = search.IsGathering;
        bool isOtherRun = _saved.Record.RunIds is [_, ..] known && search.Generations.Count > 0 && !search.Generations.Overlaps(known);
        if (isOtherRun)
            ForgetRun();
        _saved.Save(saved => saved with
        {
            Leases = [.. _leaseKeeper.Leases],
            Port = _local.First.ListenPort!.Value,
            RunIds = [.. search.Generations.Union(saved.RunIds ?? [])],
        });
        _writeConfig(Options);
        _relayHadModel = search.RelayHasModel;
        NoteRanks(isRejoining: earlier.Length > 0 && !isOtherRun);
    }

    private void NoteRanks(bool isRejoining)
    {
        if (_settings.Run is not "")
        {
            string verb = HadStarted ? "continues" : "starts";
            Notes.Add(MessageLine.Debug($"This {verb} {Words.Run(_settings.Run)}."));
        }

        string share = string.Join(", ", Names);
        Share = isRejoining ? $"This machine rejoins as {share}." : $"This machine runs {share}.";
    }

    private void Remember(IEnumerable<PeerStatus> peers)
    {
        IEnumerable<WorkerAddress?> others = peers.Where(peer => !Names.Contains(peer.Name))
            .Select(peer => HostAndPort.TryParse(peer.Endpoint)?.Of(new(peer.Name, "", 0)));
        string addresses = Convert.ToBase64String(AddressList.Encode(others.OfType<WorkerAddress>()));
        bool isRecent = TimeProvider.System.GetUtcNow().UtcDateTime - Directory.GetLastWriteTimeUtc(_saved.Folder) < RefreshEvery;
        if (addresses == _saved.Record.Addresses && isRecent)
            return;

        // The run needs neither file at this moment, and the next change tries again.
        BestEffort.Run(() =>
        {
            _saved.Save(saved => saved with { Addresses = addresses });
            _writeConfig(Options);
        });
    }
}
