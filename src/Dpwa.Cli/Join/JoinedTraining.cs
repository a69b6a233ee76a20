using System.Net;
using System.Text;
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
/// This machine's part of a training that machines join with a token. It finds the places of the machine's workers, and writes the
/// configuration with which they and <c>dpwa status</c> find the others.
/// </summary>
internal sealed class JoinedTraining : IDisposable
{
    private static readonly TimeSpan RememberEvery = TimeSpan.FromSeconds(2);

    private readonly JoinRequest _request;
    private readonly SavedPlace _place;
    private readonly RunDirectory _directory;
    private readonly DpwaOptions _settings;
    private WorkerAddress[] _own = [];

    private JoinedTraining(JoinRequest request, SavedPlace place, DpwaOptions settings, RunDirectory directory)
    {
        (_request, _place, _directory, EarlierStarts) = (request, place, directory, place.Record.Starts);
        _settings = settings with
        {
            Cluster = place.Record.Cluster,
            ClusterKey = new(place.KeyFile),
            Tls = null,
            Discovery = new() { Gossip = request.Workers },
            Workers = [],
            Source = null,
        };
    }

    /// <summary>The path of the configuration of this machine's workers.</summary>
    public string Config => _directory.TemporaryConfig;

    /// <summary>The number of times that earlier runs have started this machine's workers in this training.</summary>
    public int EarlierStarts { get; }

    public IReadOnlyList<string> Names => _place.Record.Names;

    /// <summary>Messages for the user about what was decided.</summary>
    public List<string> Notes { get; } = [];

    /// <summary>The token for other machines if this one invites; otherwise, null.</summary>
    public JoinToken? Invitation => _request.Token is null ? JoinToken.Of(_place.ReadKey(), _request.Workers, _own[0]) : null;

    private WorkerAddress? Inviter => _request.Token?.Inviter is { } inviter ? _request.Via?.Of(inviter) ?? inviter : null;

    /// <summary>The options with all addresses that are known. Two machines behind routers may have the same one.</summary>
    private DpwaOptions Options
    {
        get
        {
            IEnumerable<WorkerAddress> known =
                AddressList.TryDecode(Encoding.UTF8.GetBytes(_place.Record.Addresses), _request.Workers) ?? [];
            IEnumerable<WorkerAddress> all = [.. _own, .. new[] { Inviter }.OfType<WorkerAddress>(), .. known];
            return _settings with
            {
                Workers = [.. all.DistinctBy(node => node.Name).DistinctBy(node => node.Address, StringComparer.OrdinalIgnoreCase)
                    .OrderBy(node => WorkerNames.IndexOf(node.Name, _request.Workers))],
            };
        }
    }

    /// <summary>Takes this machine's places, which may need the inviter's answer, and writes the configuration.</summary>
    /// <param name="request">The request.</param>
    /// <param name="command">The program of the workers, and its arguments.</param>
    /// <param name="file">The user's configuration, whose other settings apply; null for the default one, if it exists.</param>
    /// <param name="directory">The log directory of the run.</param>
    /// <exception cref="LaunchException">This machine cannot take part.</exception>
    /// <exception cref="DpwaConfigurationException">The user's configuration is invalid.</exception>
    public static async Task<JoinedTraining> EnterAsync(
        JoinRequest request, IReadOnlyList<string> command, string? file, RunDirectory directory)
    {
        file ??= File.Exists(RunPlan.DefaultConfig) ? RunPlan.DefaultConfig : null;
        DpwaOptions settings = file is null ? new() : ConfigurationReader.Load(file, workers: []);
        (SavedPlace place, string? note) = PlaceChoice.Make(request, command, directory.Record.Logs!);
        var training = new JoinedTraining(request, place, settings, directory);
        if (note is not null) training.Notes.Add(note);
        if (file is not null) training.Notes.Add($"The settings in {file} apply, except those for workers and encryption.");
        try
        {
            if (place.Record.IsFinished) await training.ReopenAsync();
            await training.TakePlacesAsync();
            return training;
        }
        catch
        {
            if (place.Record.Names.Length == 0) place.Delete();
            place.Dispose();
            throw;
        }
    }

    /// <summary>Waits for the other machines.</summary>
    /// <exception cref="LaunchException">This machine has joined with a token, and no worker answers.</exception>
    public async Task MeetAsync(Action<string> say, CancellationToken ct)
    {
        await using var lobby = new Lobby(Options, _own);

        // After a crash, this machine must not give away the places of those that have come.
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
        if (restartCount >= _place.Record.Starts)
            BestEffort.Run(() => _place.Save(place => place with { Starts = Math.Max(place.Starts, restartCount + 1) }));
    }

    /// <summary>Stores that this machine has completed the training, so that it does not train it again by mistake.</summary>
    public void Finish()
    {
        BestEffort.Run(() => _place.Save(place => place with { IsFinished = true }));
        _place.DeleteKey();
    }

    public void Dispose() => _place.Dispose();

    /// <summary>Rejoins a training that this machine has completed, if the inviter still runs it, for example after a failure.</summary>
    /// <exception cref="LaunchException">The training is over.</exception>
    private async Task ReopenAsync()
    {
        _place.WriteKey(_request.Token!.Key);
        if (!await Admission.AnswersAsync(_settings, Inviter!))
        {
            _place.DeleteKey();
            throw new LaunchException("The training of this token has already completed: this machine's workers have finished, and it "
                + $"no longer runs at {Inviter!.Address}. To train again, run 'dpwa run --invite' and join with the new token.");
        }

        _place.Save(place => place with { IsFinished = false });
    }

    private async Task TakePlacesAsync()
    {
        string[] earlier = _place.Record.Names;
        int count = _request.Names.Count > 0 ? _request.Names.Count : _request.Local ?? Math.Max(1, earlier.Length);
        int port = ChoosePort(count);
        string[] names = [.. _request.Names.Count > 0 ? _request.Names : earlier.Take(count)];
        while (names.Length < count)
        {
            names = [.. names, Inviter is { } inviter
                ? await Admission.AskAsync(_settings, inviter, needed: count - names.Length, _request.Wait, Console.Error.WriteLine)
                : Enumerable.Range(0, count).Select(WorkerNames.NameOf).Except(names).First()];

            // The place is taken now, whatever becomes of the next one.
            _place.Save(place => place with { Names = names });
        }

        _place.Save(place => place with { Names = names, Port = port });
        var first = new WorkerAddress("", OwnAddress.Find(), port) { Listen = LaunchEnvironment.AllAddresses };
        first = _request.Address?.Of(first) ?? first;
        _own = [.. names.Select((name, i) => first with { Name = name, Port = first.Port + i, ListenPort = port + i })];
        WriteConfig();

        string who = $"This machine runs {string.Join(", ", names)} of {_request.Workers} workers";
        Notes.Add(earlier.Length == 0 ? $"{who}." : $"{who}, as before it was stopped.");
    }

    /// <summary>Returns the first of so many ports on which the workers can listen.</summary>
    /// <exception cref="LaunchException">The user has chosen one that is in use.</exception>
    private int ChoosePort(int count)
    {
        int? chosen = _request.Port ?? _request.Address?.Port ?? (_request.Token is null ? ConfigurationTemplate.DefaultFirstPort : null);
        int port = chosen ?? _place.Record.Port;
        if (Math.Max(port, _request.Address?.Port ?? 0) + count - 1 > IPEndPoint.MaxPort)
            throw new LaunchException($"{count} workers need {count} ports in a row, so choose a lower one.");
        if (port > 0 && FreePorts.AreFree(IPAddress.Any, port, count)) return port;
        return chosen is null
            ? FreePorts.FindRange(IPAddress.Any, count, new Random())
            : throw new LaunchException($"Port {port}{(count > 1 ? $" or one of the next {count - 1}" : "")} of this machine is in use or "
                + "not allowed. Stop the other program, or choose another port with --port.");
    }

    private void Remember(IEnumerable<WorkerAddress> nodes)
    {
        string addresses = Encoding.UTF8.GetString(AddressList.Encode(nodes.Where(node => !Names.Contains(node.Name))));
        if (addresses == _place.Record.Addresses) return;
        try
        {
            _place.Save(place => place with { Addresses = addresses });
            WriteConfig();
            _directory.CopyConfig();
        }
        catch (LaunchException)
        {
            // The training needs neither file at this moment, and the next change tries again.
        }
    }

    private void WriteConfig() => TextFile.Write(Config, Settings.Write(Options));
}
