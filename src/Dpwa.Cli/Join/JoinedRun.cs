using System.Text;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run;
using Dpwa.Cli.Watch;
using Dpwa.Cluster.Discovery;
using Dpwa.Cluster.Rendezvous;
using Dpwa.Configuration;
using Dpwa.Hosting;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cli.Join;

/// <summary>
/// This machine's part of a run that machines join with a token. It holds ranks for the local workers, and writes the
/// configuration with which they and <c>dpwa status</c> find their peers.
/// </summary>
internal sealed class JoinedRun : IAsyncDisposable
{
    private static readonly TimeSpan RememberEvery = TimeSpan.FromSeconds(2);

    /// <summary>The time that the other machines need to learn from this one's lobby that the run starts.</summary>
    private static readonly TimeSpan TimeToSpread = TimeSpan.FromSeconds(1);

    private readonly JoinRequest _request;
    private readonly SavedRun _saved;
    private readonly RunDirectory _directory;
    private readonly OwnPlace _place;
    private readonly DpwaOptions _settings;
    private readonly RunContacts _contacts;
    private readonly LeaseKeeper _keeper;
    private SocketHost? _lobby;
    private bool _goesAlone;

    private JoinedRun(JoinRequest request, SavedRun saved, OwnPlace place, DpwaOptions settings, RunDirectory directory)
    {
        (_request, _saved, _place, _directory, EarlierStarts) = (request, saved, place, directory, saved.Record.Starts);
        _settings = settings with
        {
            Cluster = saved.Record.Cluster,
            ClusterKey = new(saved.KeyFile),
            Tls = null,
            Discovery = new() { Gossip = request.Workers, Seeds = [.. place.Seeds.Select(seed => seed.Address)] },
            Workers = [],
            Source = null,
        };
        _contacts = new(_settings, place.Seeds, () => Known);
        _keeper = new(_contacts);
    }

    /// <summary>The path of the configuration of this machine's workers.</summary>
    public string Config => _directory.TemporaryConfig;

    /// <summary>The number of times that earlier launches have started this machine's workers in this run.</summary>
    public int EarlierStarts { get; }

    public IReadOnlyList<string> Names => _saved.Record.Names;

    /// <summary>Messages for the user about what was decided.</summary>
    public List<string> Notes { get; } = [];

    /// <summary>The token for other machines if this one invites; otherwise, null.</summary>
    public JoinToken? Invitation => _request.Token is null ? JoinToken.Of(_saved.ReadKey(), _request.Workers, _place.First) : null;

    /// <inheritdoc cref="LeaseKeeper.Lost"/>
    public Task<RankLease> Lost => _keeper.Lost;

    private IEnumerable<WorkerAddress> Known =>
        AddressList.TryDecode(Encoding.UTF8.GetBytes(_saved.Record.Addresses), _request.Workers) ?? [];

    /// <summary>The options with all addresses that are known. Two machines behind routers may have the same one.</summary>
    private DpwaOptions Options => _settings with
    {
        OutageTimeout = _goesAlone ? TimeSpan.Zero : _settings.OutageTimeout,
        Workers =
        [
            .. Names.Select(_place.Of).Concat(Known)
                .DistinctBy(worker => worker.Name).DistinctBy(worker => worker.Address, StringComparer.OrdinalIgnoreCase)
                .OrderBy(worker => WorkerNames.IndexOf(worker.Name, _request.Workers)),
        ],
    };

    /// <summary>Gets ranks for this machine, which may mean waiting for the run, and writes the configuration.</summary>
    /// <param name="request">The request.</param>
    /// <param name="run">The program of the workers, and the user's configuration, whose other settings apply.</param>
    /// <param name="directory">The log directory of the run.</param>
    /// <param name="say">Receives the messages for the user while this machine waits.</param>
    /// <exception cref="LaunchException">This machine cannot take part.</exception>
    /// <exception cref="RunCompletedException">The run is complete.</exception>
    /// <exception cref="DpwaConfigurationException">The user's configuration is invalid.</exception>
    public static async Task<JoinedRun> EnterAsync(JoinRequest request, RunRequest run, RunDirectory directory, Action<string> say)
    {
        string? file = run.Config ?? (File.Exists(RunPlan.DefaultConfig) ? RunPlan.DefaultConfig : null);
        DpwaOptions settings = run.Overrides.ApplyTo(file is null ? new() : ConfigurationReader.Load(file, workers: []));
        (SavedRun saved, string? note) = RunChoice.Make(request, run.Command, directory.Record.Logs!);
        JoinedRun? joined = null;
        try
        {
            if (saved.Record.IsFinished) saved.WriteKey(request.Token!.Key);
            int count = request.Names.Count > 0 ? request.Names.Count : request.Local ?? Math.Max(1, saved.Record.Names.Length);
            joined = new(request, saved, await OwnPlace.ChooseAsync(request, count, saved.Record.Port), settings, directory);
            if (note is not null) joined.Notes.Add(note);
            if (file is not null) joined.Notes.Add($"This run uses the settings in {file}, except for its workers and encryption.");
            if (saved.Record.IsFinished) await joined.ReopenAsync();
            joined.OpenLobby();
            await joined.TakeRanksAsync(count, say);
            return joined;
        }
        catch
        {
            if (saved.Record.IsFinished) saved.DeleteKey();
            if (saved.Record.Names.Length == 0) saved.Delete();
            await (joined?.DisposeAsync() ?? default);
            saved.Dispose();
            throw;
        }
    }

    /// <summary>Waits for the other machines if that is wanted, and frees the port of the first worker.</summary>
    /// <exception cref="LaunchException">The run has stopped answering.</exception>
    public async Task MeetAsync(Action<string> say, CancellationToken ct)
    {
        await Gathering.WaitAsync(_keeper, _request.Workers, _request.Wait, say, ct);
        if (ct.IsCancellationRequested) return;
        _keeper.Start();
        if (_lobby is not null && _request.Wait != TimeSpan.Zero && Names.Count < _request.Workers)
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
        using WorkerQuery query = Operator.Of(options, options.Timeout).Query(RunningCluster.FromHere(_place.Of(Names[0], 0)), options);
        while (!ct.IsCancellationRequested)
        {
            await Task.Delay(RememberEvery, ct).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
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
    public void Finish()
    {
        BestEffort.Run(() => _saved.Save(saved => saved with { IsFinished = true }));
        _saved.DeleteKey();
    }

    /// <inheritdoc cref="LeaseKeeper.CompleteAsync"/>
    public Task CompleteAsync(Action<string> say, CancellationToken ct) => _keeper.CompleteAsync(say, ct);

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
        RankReply[] replies = await _contacts.AskAsync(_contacts.Seeds, new(RankAction.Probe));
        if (replies.FirstOrDefault(reply => reply.Answer?.Verdict == RankVerdict.Completed) is { } completed)
            throw new RunCompletedException(completed.From);
        if (replies.All(reply => reply.Answer is null))
        {
            throw new LaunchException("The run of this token has already completed: this machine's workers have finished, and "
                + $"{_request.Token!.Addresses[0]} no longer responds. To train again, create a new token.");
        }

        _saved.Save(saved => saved with { IsFinished = false });
    }

    /// <summary>Answers at this machine's address in the token until its first worker does, so that machines can join meanwhile.</summary>
    private void OpenLobby()
    {
        if (!_place.IsSeed) return;
        bool invites = _request.Token is null;
        _lobby = new(_settings, Lobby.Name);
        var lobby = new Lobby(_settings, _lobby, isNew: invites && Names.Count == 0, isGathering: invites);
        WorkerListener.Open(_lobby, _place.Of(Lobby.Name, 0), _settings, lobby.Endpoint.Log, lobby.Endpoint.Connections.AcceptedAsync);
    }

    private ValueTask CloseLobbyAsync() => Interlocked.Exchange(ref _lobby, null)?.DisposeAsync() ?? default;

    private async Task TakeRanksAsync(int count, Action<string> say)
    {
        RankLease[] earlier = [.. Names.Zip(_saved.Record.Leases, (name, lease) => new RankLease(RankOf(name), lease))];
        var search = new RankSearch(_contacts, _request.Wait, say);
        for (int i = 0; i < count; i++)
        {
            int? wanted = _request.Names.Count > 0 ? RankOf(_request.Names[i]) : null;
            IEnumerable<RankLease> fitting = wanted is null ? earlier.Skip(i) : earlier.Where(lease => lease.Rank == wanted);
            _keeper.Add(await search.AcquireAsync(fitting.Cast<RankLease?>().FirstOrDefault(), wanted));
        }

        _goesAlone = search.GoesAlone;
        _saved.Save(saved => saved with
        {
            Names = [.. _keeper.Leases.Select(lease => lease.Name)],
            Leases = [.. _keeper.Leases.Select(lease => lease.Lease)],
            Port = _place.First.ListenPort!.Value,
        });
        WriteConfig();
        string share = $"{string.Join(", ", Names)} ({count} of {Screen.Plural(_request.Workers, "worker")})";
        Notes.Add(earlier.Length == 0 ? $"This machine runs {share}." : $"This machine rejoins as {share}.");

        int RankOf(string name) => WorkerNames.IndexOf(name, _request.Workers)!.Value;
    }

    private void Remember(IEnumerable<PeerStatus> peers)
    {
        IEnumerable<WorkerAddress?> others = peers.Where(peer => !Names.Contains(peer.Name))
            .Select(peer => HostAndPort.TryParse(peer.Endpoint)?.Of(new(peer.Name, "", 0)));
        string addresses = Encoding.UTF8.GetString(AddressList.Encode(others.OfType<WorkerAddress>()));
        if (addresses == _saved.Record.Addresses) return;
        try
        {
            _saved.Save(saved => saved with { Addresses = addresses });
            WriteConfig();
            _directory.CopyConfig();
        }
        catch (LaunchException)
        {
            // The run needs neither file at this moment, and the next change tries again.
        }
    }

    private void WriteConfig() => TextFile.Write(Config, Settings.Write(Options));
}
