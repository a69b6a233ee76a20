using System.Text;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run;
using Dpwa.Cli.Watch;
using Dpwa.Cluster.Discovery;
using Dpwa.Cluster.Rendezvous;
using Dpwa.Configuration;
using Dpwa.Hosting;
using Dpwa.Storage;
using Dpwa.Transport;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cli.Join;

/// <summary>
/// This machine's part of a run that machines join with a token. It holds ranks for the local workers, and writes the
/// configuration with which they and <c>dpwa status</c> find their peers.
/// </summary>
internal sealed class JoinedRun : IAsyncDisposable
{
    private static readonly TimeSpan RememberEvery = TimeSpan.FromSeconds(2);

    /// <summary>The time after which the state is written again. Otherwise, that of a long run would be deleted as unused.</summary>
    private static readonly TimeSpan RefreshEvery = TimeSpan.FromDays(1);

    /// <summary>The time that the other machines need to learn from this one's lobby that the run starts.</summary>
    private static readonly TimeSpan TimeToSpread = TimeSpan.FromSeconds(1);

    private readonly JoinRequest _request;
    private readonly JoinState _saved;
    private readonly RunDirectory _directory;
    private readonly LocalAddresses _local;
    private readonly DpwaOptions _settings;
    private readonly RunContacts _contacts;
    private readonly LeaseKeeper _keeper;
    private SocketHost? _lobby;
    private bool _goesAlone, _isGathering;

    private JoinedRun(JoinRequest request, JoinState saved, LocalAddresses local, DpwaOptions settings, RunDirectory directory)
    {
        _request = request;
        _saved = saved;
        _local = local;
        _directory = directory;
        EarlierStarts = saved.Record.Starts;
        _settings = settings with
        {
            Policies = request.ContinuesAnyway ? settings.Policies with { ExperimentCheck = false } : settings.Policies,
            ClusterKey = new(saved.KeyFile),
            Tls = null,
            Discovery = new() { Gossip = request.Token.Workers, Seeds = [.. local.Seeds.Select(seed => seed.Address)] },
            Workers = [],
            Source = null,
        };
        _contacts = new(Operator.Of(_settings, _settings.Timeout), local.Seeds, () => Known);
        _keeper = new(_contacts);
    }

    /// <summary>The path of the configuration of this machine's workers.</summary>
    public string Config => _directory.TemporaryConfig;

    /// <summary>The number of times that earlier launches have started this machine's workers in this run.</summary>
    public int EarlierStarts { get; }

    /// <inheritdoc cref="RankSearch.HadStarted"/>
    public bool HadStarted { get; private set; }

    public bool RelayHasModel => _keeper.Replies.Any(reply => reply.Answer is { HasModel: true });

    public IReadOnlyList<string> Names => [.. _saved.Record.Leases.Select(lease => lease.Name)];

    /// <summary>Messages for the user about what was decided.</summary>
    public List<string> Notes { get; } = [];

    /// <inheritdoc cref="LeaseKeeper.Lost"/>
    public Task<RankLease> Lost => _keeper.Lost;

    private IEnumerable<WorkerAddress> Known =>
        AddressList.TryDecode(Encoding.UTF8.GetBytes(_saved.Record.Addresses), _request.Token.Workers) ?? [];

    /// <summary>The options with all addresses that are known. Two machines behind routers may have the same one.</summary>
    private DpwaOptions Options => _settings with
    {
        OutageTimeout = _goesAlone ? TimeSpan.Zero : _settings.OutageTimeout,
        Workers =
        [
            .. Names.Select(_local.Of).Concat(Known)
                .DistinctBy(worker => worker.Name).DistinctBy(worker => worker.Address, StringComparer.OrdinalIgnoreCase)
                .OrderBy(worker => WorkerNames.IndexOf(worker.Name, _request.Token.Workers)),
        ],
    };

    /// <summary>Gets ranks for this machine, which may mean waiting for the run, and writes the configuration.</summary>
    /// <param name="request">The request.</param>
    /// <param name="run">The program of the workers, and the user's configuration, whose other settings apply.</param>
    /// <param name="directory">The log directory of the run.</param>
    /// <param name="say">Receives the messages for the user while this machine waits.</param>
    /// <exception cref="LaunchException">This machine cannot take part.</exception>
    /// <exception cref="RunEndedException">The run has ended.</exception>
    /// <exception cref="DpwaConfigurationException">The user's configuration is invalid.</exception>
    public static async Task<JoinedRun> EnterAsync(JoinRequest request, RunRequest run, RunDirectory directory, Action<string> say)
    {
        string? file = run.Config ?? (File.Exists(RunPlan.DefaultConfig) ? RunPlan.DefaultConfig : null);
        DpwaOptions settings = run.Overrides.ApplyTo(file is null ? new() : ConfigurationReader.Load(file, workers: []));
        settings = settings with { Cluster = request.Token.Cluster, Run = request.Run ?? settings.Run };
        var saved = JoinState.Open(request, settings.Scope, run.Command, directory.Record.Logs!);
        JoinedRun? joined = null;
        try
        {
            saved.WriteKey(request.Token.Key);

            // The wait for a rank may be interrupted, and the next launch finds this folder only by its record.
            saved.Save(same => same);
            int count = request.Names.Count > 0 ? request.Names.Count : request.Local ?? Math.Max(1, saved.Record.Leases.Length);
            joined = new(request, saved, await LocalAddresses.ChooseAsync(request, count, saved.Record.Port), settings, directory);
            if (request.Note is { } note) joined.Notes.Add(note);
            if (!saved.Record.Command.SequenceEqual(run.Command))
            {
                // Machines may use different commands, for example for their batch sizes, so this is not an error.
                string earlier = TokenArgument.Redact(Invitation.Format(saved.Record.Command));
                joined.Notes.Add($"The command differs from the one used earlier ({earlier}), but the "
                    + "run is the same. For a new experiment, choose a new name with --run.");
            }

            if (file is not null) joined.Notes.Add($"This run uses the settings in {file}, except for its workers and encryption.");
            if (saved.Record.IsFinished) await joined.ReopenAsync();
            joined.OpenLobby();
            await joined.TakeRanksAsync(count, say);
            return joined;
        }
        catch
        {
            if (joined is null) saved.Dispose();
            else await joined.DisposeAsync();
            throw;
        }
    }

    /// <summary>Waits for the other machines if that is wanted, and frees the port of the first worker.</summary>
    /// <exception cref="LaunchException">The run has stopped answering.</exception>
    public async Task MeetAsync(Action<string> say, CancellationToken ct)
    {
        await Gathering.WaitAsync(_keeper, _request.Token.Workers, _request.Wait, _isGathering, say, ct);
        if (ct.IsCancellationRequested) return;
        _keeper.Start();
        if (_lobby is not null && _request.Wait != TimeSpan.Zero && Names.Count < _request.Token.Workers)
            await Task.Delay(TimeToSpread, ct).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await CloseLobbyAsync();
    }

    /// <summary>
    /// Stores the addresses that this machine's first worker learns, so that a restart needs no particular machine. If that worker reports
    /// two processes with a name of this machine, the leases decide which one stays.
    /// </summary>
    public async Task WatchAsync(CancellationToken ct)
    {
        DpwaOptions options = Options;
        using WorkerQuery query = Operator.Of(options, options.Timeout).Query(RunningCluster.FromHere(_local.Of(Names[0], 0)));
        while (!ct.IsCancellationRequested)
        {
            await Task.Delay(RememberEvery, ct).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (RelayHasModel) MarkKeptModel();
            try
            {
                WorkerStatus status = await query.AskAsync(withSketch: false, ct);
                Remember(status.Peers);
                foreach (RankLease lease in _keeper.Leases.Where(lease => status.DuplicateNames.Contains(lease.Name)))
                    await _keeper.DefendAsync(lease);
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
    public void Finish() => BestEffort.Run(() => _saved.Save(saved => saved with { IsFinished = true }));

    /// <inheritdoc cref="LeaseKeeper.ReportEndAsync"/>
    public Task ReportEndAsync(RankAction end, Action<string> say, CancellationToken ct) => _keeper.ReportEndAsync(end, say, ct);

    public async ValueTask DisposeAsync()
    {
        _keeper.Dispose();
        await CloseLobbyAsync();
        _saved.Dispose();
    }

    /// <summary>Rejoins a run that this machine has completed, if others still run it, for example after a failure.</summary>
    /// <exception cref="LaunchException">The run is over.</exception>
    private async Task ReopenAsync()
    {
        RankReply[] replies = await _contacts.ProbeAsync(_contacts.Seeds);
        if (replies.All(reply => reply.Answer is null))
        {
            throw new LaunchException("The run of this token has already ended: this machine's workers have finished, and "
                + $"{_request.Token.Addresses[0]} no longer responds. To train again, create a new token.");
        }

        _saved.Save(saved => saved with { IsFinished = false });
    }

    /// <summary>Answers at this machine's address in the token until its first worker does, so that machines can join meanwhile.</summary>
    private void OpenLobby()
    {
        if (!_local.IsSeed) return;
        _lobby = new(_settings, Lobby.Name);
        var lobby = new Lobby(_settings, _lobby, isNew: _request.Invites && Names.Count == 0, isGathering: _request.Invites);
        WorkerListener.Open(_lobby, _local.Of(Lobby.Name, 0), _settings, lobby.Endpoint.Log, lobby.Endpoint.Connections.AcceptedAsync);
    }

    private ValueTask CloseLobbyAsync() => Interlocked.Exchange(ref _lobby, null)?.DisposeAsync() ?? default;

    private async Task TakeRanksAsync(int count, Action<string> say)
    {
        RankLease[] earlier = _saved.Record.Leases;
        var search = new RankSearch(_contacts, _request.Wait, say);
        for (int i = 0; i < count; i++)
        {
            int? wanted = _request.Names.Count > 0 ? WorkerNames.IndexOf(_request.Names[i], _request.Token.Workers) : null;
            IEnumerable<RankLease> fitting = wanted is null ? earlier.Skip(i) : earlier.Where(lease => lease.Rank == wanted);
            _keeper.Add(await search.AcquireAsync(fitting.Cast<RankLease?>().FirstOrDefault(), wanted));
            if (i == 0) HadStarted = search.HadStarted;
        }

        _goesAlone = search.GoesAlone;
        _isGathering = search.IsGathering;
        _saved.Save(saved => saved with { Leases = [.. _keeper.Leases], Port = _local.First.ListenPort!.Value });
        _directory.WriteConfig(Options);
        if (search.RelayHasModel) MarkKeptModel();
        if (_settings.Run is not "") Notes.Add($"This {(HadStarted ? "continues" : "starts")} {Screen.Run(_settings.Run)}.");
        string share = $"{string.Join(", ", Names)} ({count} of {Screen.Plural(_request.Token.Workers, "worker")})";
        Notes.Add(earlier.Length == 0 ? $"This machine runs {share}." : $"This machine rejoins as {share}.");
    }

    /// <summary>Keeps the workers from starting from scratch if the relay is down when they start or restart.</summary>
    private void MarkKeptModel()
    {
        foreach (string name in Names.Where(name => _directory.Record.Reports?.HasMark(name, WorkerMark.RelayHasModel) is false))
            _directory.Record.Reports!.Mark(name, WorkerMark.RelayHasModel);
    }

    private void Remember(IEnumerable<PeerStatus> peers)
    {
        IEnumerable<WorkerAddress?> others = peers.Where(peer => !Names.Contains(peer.Name))
            .Select(peer => HostAndPort.TryParse(peer.Endpoint)?.Of(new(peer.Name, "", 0)));
        string addresses = Encoding.UTF8.GetString(AddressList.Encode(others.OfType<WorkerAddress>()));
        bool isRecent = TimeProvider.System.GetUtcNow().UtcDateTime - Directory.GetLastWriteTimeUtc(_saved.Folder) < RefreshEvery;
        if (addresses == _saved.Record.Addresses && isRecent) return;

        // The run needs neither file at this moment, and the next change tries again.
        BestEffort.Run(() =>
        {
            _saved.Save(saved => saved with { Addresses = addresses });
            _directory.WriteConfig(Options);
        });
    }
}
