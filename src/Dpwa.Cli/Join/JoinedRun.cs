using System.Net;
using System.Text;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run;
using Dpwa.Cli.Run.Machine;
using Dpwa.Cli.Watch;
using Dpwa.Configuration;
using Dpwa.Launchers;
using Dpwa.Peers;
using Dpwa.Rpc;
using Dpwa.Runtime;
using Dpwa.Security;

namespace Dpwa.Cli.Join;

/// <summary>
/// This machine's part of a run that machines join with a token. It reserves ranks for the local workers, and writes the
/// configuration with which they and <c>dpwa status</c> find their peers.
/// </summary>
internal sealed class JoinedRun : IDisposable
{
    private static readonly TimeSpan RememberEvery = TimeSpan.FromSeconds(2);

    private readonly JoinRequest _request;
    private readonly SavedRun _saved;
    private readonly RunDirectory _directory;
    private readonly DpwaOptions _settings;
    private WorkerAddress[] _own = [];

    private JoinedRun(JoinRequest request, SavedRun saved, DpwaOptions settings, RunDirectory directory)
    {
        (_request, _saved, _directory, EarlierStarts) = (request, saved, directory, saved.Record.Starts);
        _settings = settings with
        {
            Cluster = saved.Record.Cluster,
            ClusterKey = new(saved.KeyFile),
            Tls = null,
            Discovery = new() { Gossip = request.Workers },
            Workers = [],
            Source = null,
        };
    }

    /// <summary>The path of the configuration of this machine's workers.</summary>
    public string Config => _directory.TemporaryConfig;

    /// <summary>The number of times that earlier launches have started this machine's workers in this run.</summary>
    public int EarlierStarts { get; }

    public IReadOnlyList<string> Names => _saved.Record.Names;

    /// <summary>Messages for the user about what was decided.</summary>
    public List<string> Notes { get; } = [];

    /// <summary>The token for other machines if this one invites; otherwise, null.</summary>
    public JoinToken? Invitation => _request.Token is null ? JoinToken.Of(_saved.ReadKey(), _request.Workers, _own[0]) : null;

    private WorkerAddress? Inviter => _request.Token?.Inviter is { } inviter ? _request.Via?.Of(inviter) ?? inviter : null;

    /// <summary>The options with all addresses that are known. Two machines behind routers may have the same one.</summary>
    private DpwaOptions Options
    {
        get
        {
            IEnumerable<WorkerAddress> known =
                AddressList.TryDecode(Encoding.UTF8.GetBytes(_saved.Record.Addresses), _request.Workers) ?? [];
            IEnumerable<WorkerAddress> all = [.. _own, .. new[] { Inviter }.OfType<WorkerAddress>(), .. known];
            return _settings with
            {
                Workers = [.. all.DistinctBy(worker => worker.Name).DistinctBy(worker => worker.Address, StringComparer.OrdinalIgnoreCase)
                    .OrderBy(worker => WorkerNames.IndexOf(worker.Name, _request.Workers))],
            };
        }
    }

    /// <summary>Reserves this machine's ranks, which may need the inviter's answer, and writes the configuration.</summary>
    /// <param name="request">The request.</param>
    /// <param name="command">The program of the workers, and its arguments.</param>
    /// <param name="file">The user's configuration, whose other settings apply; null for the default one, if it exists.</param>
    /// <param name="directory">The log directory of the run.</param>
    /// <exception cref="LaunchException">This machine cannot take part.</exception>
    /// <exception cref="DpwaConfigurationException">The user's configuration is invalid.</exception>
    public static async Task<JoinedRun> EnterAsync(
        JoinRequest request, IReadOnlyList<string> command, string? file, RunDirectory directory)
    {
        file ??= File.Exists(RunPlan.DefaultConfig) ? RunPlan.DefaultConfig : null;
        DpwaOptions settings = file is null ? new() : ConfigurationReader.Load(file, workers: []);
        (SavedRun saved, string? note) = RunChoice.Make(request, command, directory.Record.Logs!);
        var joined = new JoinedRun(request, saved, settings, directory);
        if (note is not null) joined.Notes.Add(note);
        if (file is not null) joined.Notes.Add($"This run uses the settings in {file}, except for its workers and encryption.");
        try
        {
            if (saved.Record.IsFinished) await joined.ReopenAsync();
            await joined.TakeRanksAsync();
            return joined;
        }
        catch
        {
            if (saved.Record.Names.Length == 0) saved.Delete();
            saved.Dispose();
            throw;
        }
    }

    /// <summary>Waits for the other machines.</summary>
    /// <exception cref="LaunchException">This machine has joined with a token, and no worker answers.</exception>
    public async Task MeetAsync(Action<string> say, CancellationToken ct)
    {
        await using var lobby = new Lobby(Options, _own);

        // Save each arrival, so that this machine does not assign the same rank again after a crash.
        lobby.Arrived += () => Remember(lobby.Workers);
        await lobby.WaitAsync(_request.Wait, Inviter, say, ct);
        Remember(lobby.Workers);
    }

    /// <summary>Stores the addresses that this machine's first worker learns, so that a restart needs no particular machine.</summary>
    public async Task RememberAsync(CancellationToken ct)
    {
        DpwaOptions options = Options;
        using WorkerQuery query = Operator.Of(options, options.Timeout).Query(RunningCluster.FromHere(_own[0]), options);
        while (!ct.IsCancellationRequested)
        {
            await Task.Delay(RememberEvery, ct).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            try
            {
                IReadOnlyList<PeerStatus> peers = (await query.AskAsync(withSketch: false, ct)).Peers;
                Remember(peers.Select(peer => HostAndPort.TryParse(peer.Endpoint)?.Of(new(peer.Name, "", 0))).OfType<WorkerAddress>());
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

    /// <summary>Stores that this machine has completed the run, so that it does not train again by mistake.</summary>
    public void Finish()
    {
        BestEffort.Run(() => _saved.Save(saved => saved with { IsFinished = true }));
        _saved.DeleteKey();
    }

    public void Dispose() => _saved.Dispose();

    /// <summary>Rejoins a run that this machine has completed, if the inviter still runs it, for example after a failure.</summary>
    /// <exception cref="LaunchException">The run is over.</exception>
    private async Task ReopenAsync()
    {
        _saved.WriteKey(_request.Token!.Key);
        if (!await Admission.AnswersAsync(_settings, Inviter!))
        {
            _saved.DeleteKey();
            throw new LaunchException("The run of this token has already completed: this machine's workers have finished, and "
                + $"{Inviter!.Address} no longer responds. To train again, run 'dpwa run --invite' and join with the new token.");
        }

        _saved.Save(saved => saved with { IsFinished = false });
    }

    private async Task TakeRanksAsync()
    {
        string[] earlier = _saved.Record.Names;
        int count = _request.Names.Count > 0 ? _request.Names.Count : _request.Local ?? Math.Max(1, earlier.Length);
        int port = ChoosePort(count);
        string[] names = [.. _request.Names.Count > 0 ? _request.Names : earlier.Take(count)];
        while (names.Length < count)
        {
            names = [.. names, Inviter is { } inviter
                ? await Admission.AskAsync(_settings, inviter, needed: count - names.Length, _request.Wait, Console.Error.WriteLine)
                : Enumerable.Range(0, count).Select(WorkerNames.NameOf).Except(names).First()];

            // This rank is now reserved, even if the next request fails.
            _saved.Save(saved => saved with { Names = names });
        }

        _saved.Save(saved => saved with { Names = names, Port = port });
        var first = new WorkerAddress("", OwnAddress.Find(), port) { Listen = LaunchEnvironment.AllAddresses };
        first = _request.Address?.Of(first) ?? first;
        _own = [.. names.Select((name, i) => first with { Name = name, Port = first.Port + i, ListenPort = port + i })];
        WriteConfig();

        string share = $"{string.Join(", ", names)} ({names.Length} of {Screen.Plural(_request.Workers, "worker")})";
        Notes.Add(earlier.Length == 0 ? $"This machine runs {share}." : $"This machine rejoins as {share}.");
    }

    /// <summary>Returns the first of <paramref name="count"/> consecutive ports on which the workers can listen.</summary>
    /// <exception cref="LaunchException">The user has chosen one that is in use.</exception>
    private int ChoosePort(int count)
    {
        int? chosen = _request.Port ?? _request.Address?.Port ?? (_request.Token is null ? ConfigurationTemplate.DefaultFirstPort : null);
        int port = chosen ?? _saved.Record.Port;
        if (Math.Max(port, _request.Address?.Port ?? 0) + count - 1 > IPEndPoint.MaxPort)
            throw new LaunchException($"The port is too high: {count} workers need {count} consecutive ports. Choose a lower port.");
        if (port > 0 && FreePorts.AreFree(IPAddress.Any, port, count)) return port;
        return chosen is null
            ? FreePorts.FindRange(IPAddress.Any, count, new Random())
            : throw new LaunchException($"Cannot listen on port {port}{(count > 1 ? $" or one of the next {count - 1}" : "")}: it is in "
                + "use or not permitted. Stop the program that uses it, or choose another port with --port.");
    }

    private void Remember(IEnumerable<WorkerAddress> workers)
    {
        string addresses = Encoding.UTF8.GetString(AddressList.Encode(workers.Where(worker => !Names.Contains(worker.Name))));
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
