using System.Diagnostics;
using System.Runtime.InteropServices;
using Dpwa.Cli.Join;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run;
using Dpwa.Cli.Run.Processes;
using Dpwa.Cli.Run.Workers;
using Dpwa.Configuration;
using Dpwa.Hosting;
using Dpwa.Storage;

namespace Dpwa.Cli.Estimate;

/// <summary>Carries out <c>dpwa run --estimate</c>: it starts one <see cref="TrialWorker"/>, and kills it once it has reported.</summary>
/// <remarks>
/// The program is only ever killed, because any gentler end runs its handlers and <c>finally</c> blocks, which may save. All files of the
/// launch are in a temporary folder, so a real run in the same directory keeps its logs.
/// </remarks>
/// <param name="request">What to start.</param>
/// <param name="planned">The run to predict.</param>
/// <param name="printsJson">Whether the result is printed as JSON.</param>
internal sealed class TrialRun(LaunchRequest request, PlannedRun planned, bool printsJson)
{
    private const int DefaultWorkers = 4;

    private const string Measuring = "Measuring a few steps of the program…";

    /// <summary>The number of the program's last lines that are shown if the trial fails.</summary>
    private const int MaxLines = 40;

    private static readonly PosixSignal[] Signals = [PosixSignal.SIGINT, PosixSignal.SIGTERM, PosixSignal.SIGHUP, PosixSignal.SIGQUIT];

    private readonly Footer? _footer = printsJson ? null : Footer.OnTerminal();
    private readonly Queue<string> _lastLines = [];
    private volatile bool _isInterrupted;

    /// <summary>Prints the estimate, or why there is none, and returns the exit code of the command.</summary>
    /// <exception cref="LaunchException">The program cannot be started.</exception>
    public async Task<int> RunAsync(CancellationToken ct)
    {
        // The worker inherits this process's variables.
        Environment.SetEnvironmentVariable(TokenArgument.Variable, null);
        var folder = new StateStore(Directory.CreateTempSubdirectory("dpwa-trial-").FullName);
        try
        {
            using var directory = LogDirectory.Claim(folder.PathOf("logs"), grace: TimeSpan.Zero);
            DpwaOptions settings = LoadSettings();
            WorkerSpec worker = await PlanAsync(settings, directory, folder, ct);
            (WorkerResult result, TrialReport? report) = await RunWorkerAsync(worker, directory, folder);
            _footer?.Erase();

            if (report is { UpdateSeconds: not null }) return PrintEstimate(report, planned.Routes ?? RoutesOf(settings));
            bool hasJoined = directory.Record.Reports?.HasMark(worker.Name, WorkerMark.Joined) is true;
            return PrintFailure(WhyNoEstimate(report, result.ExitCode, hasJoined));
        }
        finally
        {
            folder.DeleteAll();
        }
    }

    private DpwaOptions LoadSettings()
    {
        string? file = request.Config ?? ConfigurationFile.Find();
        return file is null ? new() : ConfigurationReader.Load(file, workers: [], prefersFile: true);
    }

    /// <summary>Workers that a configuration lists or discovers must reach each other. Any others need a token.</summary>
    private static PlannedRoute[] RoutesOf(DpwaOptions settings) =>
        WorkerNames.AllWorkers(settings).Count > 1 || settings.Discovery is not null ? [PlannedRoute.Direct] : PlannedRun.WithRelay;

    private async Task<WorkerSpec> PlanAsync(DpwaOptions settings, LogDirectory directory, StateStore folder, CancellationToken ct)
    {
        // The last rank also fails a program's own test for rank 0, which usually guards its saves.
        DpwaOptions options = PlannedOptions(settings);
        string config = directory.WriteConfig(options);
        LaunchRequest last = request with { Config = config, Names = [options.Workers[^1].Name], ArePortsChecked = true };
        WorkerSpec worker = (await LaunchPlan.MakeAsync(last, directory, ct)).Workers[0];
        worker.Environment[TrialMode.Variable] = folder.Folder;

        // Many scripts call wandb.init() themselves, in every process.
        worker.Environment["WANDB_MODE"] = "disabled";
        return worker with { LogFile = null };
    }

    /// <summary>Returns the user's settings with the planned workers. Their addresses are never used.</summary>
    private DpwaOptions PlannedOptions(DpwaOptions settings)
    {
        string[] names = [.. WorkerNames.AllWorkers(settings).Select(worker => worker.Name)];
        int count = planned.Workers ?? (names.Length > 1 ? names.Length : DefaultWorkers);
        if (count is < 2 or > WorkerNames.MaxWorkers)
            throw new LaunchException($"With --estimate, --workers is the planned number of machines, from 2 to {WorkerNames.MaxWorkers}.");

        // A program that loads the file by itself needs a name that is listed there.
        if (names.Length != count) names = [.. Enumerable.Range(0, count).Select(WorkerNames.NameOf)];
        WorkerAddress[] all = [.. names.Select((name, rank) => new WorkerAddress(name, "127.0.0.1", HostAndPort.DefaultPort + rank))];
        return settings with { Workers = all, Discovery = null, Tls = null, ClusterKey = null };
    }

    private async Task<(WorkerResult, TrialReport?)> RunWorkerAsync(WorkerSpec worker, LogDirectory directory, StateStore folder)
    {
        using var group = new WorkerGroup([worker], Show)
        {
            First = worker.Name,
            StartsRun = false,
            Grace = TimeSpan.Zero,
            Reports = directory.Record.Reports,
        };
        List<PosixSignalRegistration> handlers = [.. Signals.Select(signal => PosixSignalRegistration.Create(signal, Interrupt))];
        ShowStatus("");
        if (_footer is null && !printsJson) Console.Error.WriteLine(Measuring);
        long began = Stopwatch.GetTimestamp();
        Task<IReadOnlyList<WorkerResult>> running = group.RunAsync();
        await ProcessTree.WaitAsync(() => running.IsCompleted || ReadReport() is not null, TimeSpan.MaxValue);
        TrialReport? report = ReadReport();
        group.Kill();
        IReadOnlyList<WorkerResult> results = await running;
        await group.Ended;
        handlers.ForEach(handler => handler.Dispose());
        return (results[0], report);

        TrialReport? ReadReport() => TrialReport.In(folder, Stopwatch.GetElapsedTime(began));

        void Interrupt(PosixSignalContext context)
        {
            context.Cancel = true;
            _isInterrupted = true;
            group.Kill();
        }
    }

    /// <summary>Keeps the program's output off the screen, because it speaks of peers that do not exist.</summary>
    private void Show(LaunchEvent what)
    {
        if (what is WorkerBars { Bars: [.., var bar] }) ShowStatus(bar);
        if (what is not WorkerOutput output) return;
        ShowStatus(output.Text);
        _lastLines.Enqueue(output.Text);
        if (_lastLines.Count > MaxLines) _lastLines.Dequeue();
    }

    private void ShowStatus(string lastLine) =>
        _footer?.Draw([Measuring, Ansi.OnOutput.Colour(lastLine, Ansi.Dim)]);

    private int PrintEstimate(TrialReport report, PlannedRoute[] routes)
    {
        TrialEstimate[] estimates = [.. routes.Select(route => new TrialEstimate(report, route))];
        if (printsJson) Json.Print(EstimateJson.Of(estimates, planned.Prices));
        else Console.Out.WriteLine(new EstimateText(estimates, planned.Prices, Ansi.OnOutput));
        return ExitCode.Ok;
    }

    private int PrintFailure(string[] reason)
    {
        foreach (string line in _lastLines) Console.Error.WriteLine(Ansi.OnError.Foreign(line));
        Screen.PrintErrors(reason);
        return ExitCode.Failed;
    }

    private string[] WhyNoEstimate(TrialReport? report, int exitCode, bool hasJoined)
    {
        string needsSteps = $"The trial needs at least {TrialSteps.Required} of them, so let it train longer.";
        if (report is not null)
        {
            string hint = report.UpdatesMade == 0 ? "If it resumes a finished run, start it without that checkpoint." : needsSteps;
            return [$"No estimate: the program ended its training after {Screen.Plural(report.UpdatesMade, "optimizer step")}.", hint];
        }

        if (_isInterrupted) return ["No estimate: the trial was interrupted."];
        if (exitCode != 0) return [$"No estimate: the program failed with {ExitCode.Describe(exitCode)}."];
        if (hasJoined) return [$"No estimate: the program exited before {TrialSteps.Usual} optimizer steps. Let it train longer."];
        string howToJoin = ProgramLanguage.Of(request.Command).HowToJoin;
        return ["No estimate: the program never joined a run, so it ran as it does without Dpwa.", howToJoin];
    }
}
