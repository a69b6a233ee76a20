using Dpwa.Cli.Join;
using Dpwa.Cli.Run.Machine;
using Dpwa.Cli.Run.Workers;
using Dpwa.Configuration;
using Dpwa.Hosting;
using Dpwa.Storage;

namespace Dpwa.Cli.Run;

/// <summary>Runs the program of <c>dpwa pull -- PROGRAM</c> as one worker, which gets a <see cref="PulledModel"/>.</summary>
/// <remarks>The program never learns the token. The launch has a temporary folder, so a run in the same directory keeps its logs.</remarks>
internal sealed class PulledRun : IDisposable
{
    private readonly StateStore _folder;
    private readonly LaunchRequest _request;
    private readonly DpwaOptions _options;

    /// <summary>Checks the command and the settings, before the download.</summary>
    /// <exception cref="LaunchException">The program does not exist.</exception>
    public PulledRun(IReadOnlyList<string> command, string? config)
    {
        WorkerCommand.Resolve(command, prefersExecutable: true);
        config ??= ConfigurationFile.Find();
        DpwaOptions settings = config is null ? new() : ConfigurationReader.Load(config, workers: []);

        // An unchanged program joins only a run that has peers. Their addresses are never used.
        WorkerAddress[] workers = [Worker(0), Worker(1)];
        _options = settings with { Workers = workers, Discovery = null, Tls = null, ClusterKey = null };
        _request = new LaunchRequest(command, Config: null, Launched: null, Workers: null, [workers[0].Name], Pin: false, JsonLogs: false)
        {
            Gpus = GpuList.Own(),
            PrefersExecutable = true,
            ArePortsChecked = true,
        };
        _folder = new StateStore(Directory.CreateTempSubdirectory("dpwa-pull-").FullName);
        Model = new PulledModel(_folder);
    }

    /// <summary>The place of the model, which the caller writes before <see cref="RunAsync"/>.</summary>
    public PulledModel Model { get; }

    /// <summary>Runs the program, and returns the exit code of the command.</summary>
    /// <exception cref="LaunchException">The program has ended without asking for the model.</exception>
    public async Task<int> RunAsync(CancellationToken ct)
    {
        // The worker inherits this process's variables.
        Environment.SetEnvironmentVariable(TokenArgument.Variable, null);
        using var directory = LogDirectory.Claim(_folder.PathOf("logs"), WorkerGroup.DefaultGrace);
        LaunchPlan plan = await LaunchPlan.MakeAsync(_request with { Config = directory.WriteConfig(_options) }, directory, ct);
        WorkerSpec worker = plan.Workers[0] with { LogFile = null };
        worker.Environment[PulledModel.Variable] = _folder.Folder;

        // The summary would describe this launch, and not the run that has trained the model.
        var text = new LaunchText(isVerbose: false);
        using var group = new WorkerGroup([worker], what => text.Show(what is GroupFinished end ? end with { Summaries = [] } : what))
        {
            First = worker.Name,
            StartsRun = true,
            Reports = directory.Record.Reports,
        };
        using var signals = new StopSignals(group);
        group.Raise(new LaunchPlanned(plan with { Workers = [worker], Notes = [] }));
        IReadOnlyList<WorkerResult> results = await group.RunAsync();
        if (!results[0].IsSuccess) return signals.ExitCode ?? ExitCode.Failed;
        if (!Model.WasLoaded)
            throw new LaunchException("The program has ended without taking the model, so its files are not that run's.");
        Console.Out.WriteLine("The program has finished with the final model. It took no step, so ignore its training statistics.");
        return ExitCode.Ok;
    }

    public void Dispose() => _folder.DeleteAll();

    private static WorkerAddress Worker(int rank) => new(WorkerNames.NameOf(rank), "127.0.0.1", HostAndPort.DefaultPort + rank);
}
