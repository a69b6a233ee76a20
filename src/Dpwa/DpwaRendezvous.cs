using System.Diagnostics.CodeAnalysis;
using Dpwa.Configuration;
using Dpwa.Configuration.Launchers;
using Dpwa.Hosting;
using Dpwa.Monitoring;
using Dpwa.Ranks;
using Dpwa.Ranks.Client;
using Dpwa.Transport.Sockets;
using Microsoft.Extensions.Logging;

namespace Dpwa;

/// <summary>Holds a rank in the run of a token, for a process without a launcher. It does what <c>dpwa run --join</c> would.</summary>
/// <remarks>
/// Keep it until the last training of the program has saved its model. After a restart, the process gets its rank back if that is free.
/// Another training may always follow, so the run stays open: a later start gets the final model from a relay that keeps it.
/// </remarks>
/// <example>
/// <code>
/// await using var run = await DpwaRendezvous.JoinAsync(token, cancellationToken: stoppingToken);
/// using var training = DpwaTraining.Join(net, optimizer, loader, epochs: 10, options: new() { Worker = run.Worker });
/// </code>
/// </example>
[SuppressMessage("ApiDesign", "RS0030", Justification = "The simulator does not run this.")]
public sealed class DpwaRendezvous : IAsyncDisposable, IDisposable
{
    private readonly CancellationTokenSource _released = new();
    private readonly JoinedRun _joined;
    private readonly PublishedConfig? _runFile;
    private readonly HeldRank _rank;
    private readonly Action<string> _say;
    private readonly Lazy<Task> _release;
    private RunSummary? _ended;

    private DpwaRendezvous(JoinedRun joined, Action<string> say)
    {
        _joined = joined;
        _say = say;
        _rank = new() { Lost = joined.Lost, Stopped = joined.Stopped, Report = Record, ExpectsContact = joined.ExpectsContact };
        string name = $"{joined.Options.Scope}-{joined.Names[0]}.yaml";
        _runFile = PublishedConfig.TryWrite(Path.Combine(WorkingDirectory.OrEmpty, PublishedConfig.Folder, name), joined.Options);
        Task watch = joined.WatchAsync(() => _rank.RelayHasModel = true, _released.Token);
        _release = new(() => Task.Run(() => ReleaseAsync(watch), CancellationToken.None));
    }

    /// <summary>The name, rank and configuration of this process's worker. Pass it to the training, adapter or connection.</summary>
    public WorkerInfo Worker => WorkerInfo.InFile(_joined.Names[0], Attach(_joined.Options), "a token");

    /// <summary>The path of the same configuration, which follows the addresses that the worker learns.</summary>
    internal string ConfigFile => _joined.Saved.ConfigFile;

    /// <summary>Whether another machine has taken over the rank, or an operator has stopped this process.</summary>
    internal bool HasLostRank => _rank.Lost.IsCompleted || _rank.Stopped.IsCompleted;

    /// <summary>Takes a rank in the run of a token. It keeps trying while the run is unreachable or full.</summary>
    /// <param name="token">The token, from <c>dpwa token</c> or an invitation.</param>
    /// <param name="address">
    /// The <c>host</c> or <c>host:port</c> at which others reach this machine; null for the address of its network interface.
    /// </param>
    /// <param name="wait">
    /// How long to wait for a rank, and then for all workers. With null, it waits ten minutes for a rank, and five for invited workers.
    /// </param>
    /// <param name="configure">
    /// Changes the settings of <c>dpwa.yaml</c> or the defaults, such as <see cref="DpwaOptions.Run"/> or
    /// <see cref="DpwaOptions.LoggerFactory"/>; null to keep them.
    /// </param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="DpwaJoinException">The run is unreachable, is full or has ended.</exception>
    /// <exception cref="DpwaConfigurationException">
    /// The token, the address or the configuration is invalid, or <c>dpwa run</c> has started this process.
    /// </exception>
    /// <exception cref="OperationCanceledException">The wait was canceled.</exception>
    public static Task<DpwaRendezvous> JoinAsync(
        string token, string? address = null, TimeSpan? wait = null, Func<DpwaOptions, DpwaOptions>? configure = null,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(token);
        JoinRequest request = RequestFor(JoinToken.Parse(token), address is null ? null : Parse(address), wait);
        return Task.Run(() => EnterAsync(request, Settings(configure), show: null, cancellationToken), cancellationToken);
    }

    /// <summary>Starts a run that others join at this machine, as <c>dpwa run --invite</c> does, and waits for them.</summary>
    /// <param name="workers">The world size.</param>
    /// <param name="show">Receives the token before the wait. It contains the run's secret key, so do not log it.</param>
    /// <inheritdoc cref="JoinAsync" path="/*[not(self::summary or @name='token')]"/>
    public static Task<DpwaRendezvous> InviteAsync(
        int workers, Action<string> show, string? address = null, TimeSpan? wait = null, Func<DpwaOptions, DpwaOptions>? configure = null,
        CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(workers, 1);
        ArgumentNullException.ThrowIfNull(show);
        DpwaOptions settings = Settings(configure);
        WorkerAddress own = (address is null ? new(OwnAddress.Find(), null) : Parse(address)).Anyone;
        JoinRequest request = RequestFor(JoinToken.Create(workers, method: null, own), new(own.Host, own.Port), wait);
        request = JoinState.Resume(request with { Invites = true });
        return Task.Run(() => EnterAsync(request, settings, show, cancellationToken), cancellationToken);
    }

    /// <summary>Gives up the rank. Dispose the training first.</summary>
    public ValueTask DisposeAsync() => new(_release.Value);

    /// <inheritdoc cref="DisposeAsync"/>
    public void Dispose() => _release.Value.GetAwaiter().GetResult();

    /// <summary>Returns options whose worker hears about this rank, and reports the end of its run.</summary>
    internal DpwaOptions Attach(DpwaOptions options) => options with { HeldRank = _rank };

    /// <summary>Tells the relay to admit no more machines, if the final model is saved. No further training may follow.</summary>
    internal void ReportEnd(CancellationToken ct)
    {
        RankAction end = _ended?.Outcome == RunOutcome.Stopped ? RankAction.Stop : RankAction.Complete;
        if (_ended is { SavedTo: not null } && !_release.IsValueCreated)
            Task.Run(() => _joined.ReportEndAsync(end, _say, ct), CancellationToken.None).GetAwaiter().GetResult();
    }

    private static JoinRequest RequestFor(JoinToken token, HostAndPort? address, TimeSpan? wait) => WorkerReports.OfThisProcess is null
        ? new(token, Local: 1, [], wait) { Address = address, Logs = WorkingDirectory.OrEmpty }
        : throw LaunchEnvironment.Wrong("This program joins a run by itself, so start it without 'dpwa run', or remove its token.");

    private static HostAndPort Parse(string address) =>
        HostAndPort.TryParse(address) ?? throw LaunchEnvironment.Wrong($"The address {Words.Quote(address)} is not 'host' or 'host:port'.");

    private static DpwaOptions Settings(Func<DpwaOptions, DpwaOptions>? configure)
    {
        DpwaOptions found = WorkerInfo.FindFile(new()) is { } file ? ConfigurationReader.Load(file, workers: []) : new();
        DpwaOptions settings = configure?.Invoke(found) ?? found;

        // Validate first, so that a typo does not use up a rank.
        (settings with { Workers = [new("w1", "127.0.0.1", 0)], Discovery = null }).Validate();
        return settings;
    }

    private static async Task<DpwaRendezvous> EnterAsync(
        JoinRequest request, DpwaOptions settings, Action<string>? show, CancellationToken ct)
    {
        Action<string> say = WorkerLog.Of(settings).Rendezvous;
        JoinedRun joined = await JoinedRun.EnterAsync(request, settings, writeConfig: null, say, ct).ConfigureAwait(false);
        try
        {
            foreach (MessageLine note in joined.Notes.Where(note => note.Level > LogLevel.Debug))
                say(note.Text);
            say(joined.Share);
            show?.Invoke(request.Token.Encode());
            await joined.MeetAsync(say, ct).ConfigureAwait(false);
            ct.ThrowIfCancellationRequested();
            if (joined.Stopped.IsCompleted)
                throw DpwaJoinException.StoppedBy(await joined.Stopped.ConfigureAwait(false));
            return new(joined, say);
        }
        catch
        {
            await joined.DisposeAsync().ConfigureAwait(false);
            throw;
        }
    }

    private void Record(RunSummary? ended)
    {
        _ended = ended;
        _joined.Finish(ended is not null);
    }

    private async Task ReleaseAsync(Task watch)
    {
        await _released.CancelAsync().ConfigureAwait(false);
        await watch.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        _runFile?.Dispose();
        await _joined.DisposeAsync().ConfigureAwait(false);
    }
}
