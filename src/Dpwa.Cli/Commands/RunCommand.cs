using System.CommandLine;
using Dpwa.Cli.Join;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run;
using Dpwa.Cli.Run.Machine;
using Dpwa.Cli.Run.Workers;
using Dpwa.Launchers;
using Dpwa.Security;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Commands;

internal sealed class RunCommand : DpwaCommand
{
    private const string OnFailure = "on-failure";
    private const string Json = "json";
    private static readonly TimeSpan FirstDelay = TimeSpan.FromSeconds(1);

    private readonly IReadOnlyList<string> _all;
    private readonly Argument<string[]> _command = new("COMMAND")
    {
        Description = "The program and its arguments, after '--'. {name}, {config} and {index} in them are replaced for each "
            + "worker. The variables DPWA_NAME, DPWA_CONFIG, DPWA_RANK and DPWA_WORLD_SIZE have the same.",
        Arity = ArgumentArity.OneOrMore,
    };
    private readonly Option<string?> _config = new("--config", "-c")
    {
        Description = "The configuration. [default: dpwa.yaml if it exists; otherwise a temporary one with --workers workers]",
        HelpName = "FILE",
    };
    private readonly Option<int?> _workers = Value<int?>(
        "--workers", "N", "The number of workers; with --invite, on all machines. [default: all workers of this machine]").AtLeast(1);
    private readonly Option<string[]> _names = Value<string[]>(
        "--names", "w1,w2", "The workers to start, whatever their hosts are; with --join, the places of a machine that is lost.");
    private readonly Option<int?> _gpus = Value<int?>(
        "--gpus-per-worker", "N",
        "The number of GPUs that each worker gets for itself, such as one for each rank of torchrun. [default: one, which workers share "
        + "if there are too few]").AtLeast(1);
    private readonly JoinOptions _joining;
    private readonly Option<bool> _detach = Flag("--detach", "Run in the background. Use 'dpwa stop' to end the run.");
    private readonly Option<bool> _background = new("--background") { Hidden = true };
    private readonly Option<string> _logs = Logs();
    private readonly Option<string> _restart =
        Choice("--restart", "Restart workers that failed, after 1, 2, 4 … 30 seconds.", "never", "never", OnFailure);
    private readonly Option<double?> _grace = Value<double?>(
        "--grace", "SECONDS",
        "The number of seconds that workers have to shut down before they are killed. [default: 120, or 600 under a scheduler, "
        + "which kills them itself]").AtLeast(0).AtMostADay();
    private readonly Option<bool> _noPin = Flag("--no-pin", "Let workers run on all CPUs instead of giving each one its own.");
    private readonly Option<string> _logFormat = Choice(
        "--log-format",
        "The format of events and of the workers' output: text, or one JSON object per line. Workers find it in DPWA_LOG_FORMAT.",
        "text", "text", Json);
    private readonly Option<bool> _json = JsonOption("Short for --log-format json.");

    public RunCommand(IReadOnlyList<string> all)
        : base(
            "run",
            "Starts the workers of this machine, shows and logs their output, and stops them together.",
            "dpwa run -- dotnet out/MyTraining.dll",
            "dpwa run --workers 4 --restart on-failure -- python train.py",
            "dpwa run --invite --workers 3 -- python train.py",
            "dpwa run --workers 2 --gpus-per-worker 4 -- torchrun --standalone --nproc-per-node 4 train.py",
            "dpwa run --config cluster.yaml --detach -- ./train")
    {
        (_all, _joining) = (all, new(_workers, _names));
        _command.Validators.Add(RequireDashes);
        Add(_command);
        AddOptions(
            [_config, _workers, _names, _gpus, .. _joining.All, _detach, _background, _logs, _restart, _grace, _noPin, _logFormat, _json]);
        Validators.Add(result =>
        {
            if (_joining.Problem(result) is { } problem) result.AddError(problem);
            if (result.GetResult(_names) is not { Implicit: false } names) return;
            if (result.GetResult(_workers) is { Implicit: false }) result.AddError("--names and --workers cannot be combined.");
            if (names.Tokens.All(token => token.Value.Trim(' ', ',').Length == 0)) result.AddError("--names has no name.");
        });
    }

    protected override async Task<int> RunAsync(ParseResult arguments, CancellationToken ct)
    {
        bool inBackground = arguments.GetValue(_background);
        if (arguments.GetValue(_detach) && !inBackground)
        {
            string[] again = ["run", "--background", .. _all.SkipWhile(argument => argument != "run").Skip(1)];
            return await BackgroundRun.StartAsync(again);
        }

        JoinRequest? joining = _joining.Request(arguments);
        RunRequest request = Request(arguments, isJoining: joining is not null);
        bool isUnderScheduler = request.Place is not null || RunDirectory.SchedulerTask(Environment.GetEnvironmentVariable).Length > 0;
        TimeSpan grace = arguments.GetValue(_grace) is { } seconds ? TimeSpan.FromSeconds(seconds)
            : isUnderScheduler ? WorkerGroup.SchedulerGrace : WorkerGroup.DefaultGrace;
        using var directory = RunDirectory.Claim(RunDirectory.OfTask(arguments.GetRequiredValue(_logs)), grace, request.Names);
        using RunFile? runFile = request.Place is { } place ? RunFile.TryWrite(place.RunFile, place.Options) : null;
        using JoinedTraining? training = joining is null ? null : await JoinAsync(joining, request, directory);
        RunPlan plan = await RunPlan.MakeAsync(
            training is null ? request : request with { Config = training.Config, Names = training.Names }, directory, ct);
        plan = plan with { Notes = [.. plan.Notes, .. training?.Notes ?? []] };
        using var claims = new WorkerClaims(plan);
        Action<LaunchEvent> show = Output(arguments);
        using var group = new WorkerGroup(plan.Workers, what => show(what))
        {
            OnEnd = claims.Release,
            RestartDelay = arguments.GetValue(_restart) == OnFailure ? FirstDelay : null,
            Grace = grace,
            IsUnderScheduler = isUnderScheduler,
            FirstRestartCount = training?.EarlierStarts ?? 0,
            OnStart = restartCount => training?.RecordStart(restartCount),
            RunId = directory.Record.RunId,
            Record = directory.Record.ToJson(),
        };
        using CancellationTokenRegistration marking = group.Stopping.Register(directory.MarkStopping);
        using var signals = new StopSignals(group);
        if (training?.Invitation is { } token) show(new RunInvites(new(token, request.Command, request.GpusPerWorker)));
        if (inBackground)
        {
            show(new RunPlanned(plan));
            show(new RunDetached(directory));
            BackgroundRun.Enter(directory.SupervisorLog);
            // The process has no terminal from here on.
            show = Output(arguments);
        }

        group.Raise(new RunPlanned(plan));
        bool showsProgress = !inBackground && !AsJson(arguments) && Footer.OnTerminal() is not null;
        IReadOnlyList<WorkerResult> results = await RunWorkersAsync(group, training, showsProgress ? plan : null);

        // A run that was stopped has not done its work: a shell loop must end, and Kubernetes must replace the pod.
        return results.All(result => result.IsSuccess) ? ExitCode.Ok : signals.ExitCode ?? ExitCode.Failed;
    }

    private static Task<JoinedTraining> JoinAsync(JoinRequest joining, RunRequest request, RunDirectory directory)
    {
        // A typing error must not cost a place.
        RunPlan.FindProgram(request.Command[0]);
        GpuList.Own().Check(joining.Local ?? 1, request.GpusPerWorker, request.Command);
        directory.UseCommand(request.Command, request.GpusPerWorker);
        return JoinedTraining.EnterAsync(joining, request.Command, request.Config, directory);
    }

    /// <param name="watched">The workers to ask for the progress of the run; null if it is not shown.</param>
    private static async Task<IReadOnlyList<WorkerResult>> RunWorkersAsync(WorkerGroup group, JoinedTraining? training, RunPlan? watched)
    {
        if (training is not null) await training.MeetAsync(text => group.Raise(new RunWaits(text)), group.Stopping);
        using var ended = new CancellationTokenSource();
        var helpers = Task.WhenAll(
            training?.RememberAsync(ended.Token) ?? Task.CompletedTask,
            watched is null ? Task.CompletedTask : ProgressWatch.RunAsync(watched, what => group.Raise(what), ended.Token));
        IReadOnlyList<WorkerResult> results = await group.RunAsync();
        await ended.CancelAsync();
        await helpers;
        if (results.All(result => result.IsSuccess)) training?.Finish();
        return results;
    }

    // Without the dashes, a misspelled option of this tool would be taken for the command, and options of the command
    // for options of this tool.
    private void RequireDashes(System.CommandLine.Parsing.ArgumentResult result)
    {
        int ours = result.Tokens.Count - _all.SkipWhile(argument => argument != "--").Skip(1).Count();
        if (ours <= 0) return;
        string first = result.Tokens[0].Value;
        result.AddError(
            first.Contains(JoinToken.Prefix, StringComparison.Ordinal) ? "The token must come directly after --join."
            : first.StartsWith('-') ? $"There is no option '{first}'."
            : $"Put '--' before the command: dpwa run -- {first} …");
    }

    private Action<LaunchEvent> Output(ParseResult arguments) => AsJson(arguments) ? RunJson.Show : new RunText().Show;

    private bool AsJson(ParseResult arguments) => arguments.GetValue(_json) || arguments.GetValue(_logFormat) == Json;

    private RunRequest Request(ParseResult arguments, bool isJoining)
    {
        string? config = arguments.GetValue(_config);
        int? workers = isJoining ? null : arguments.GetValue(_workers);
        IReadOnlyList<string> names = isJoining ? [] : arguments.GetList(_names);
        // A scheduler has assigned a place to this process, unless the user selects workers.
        WorkerInfo? place = isJoining || workers is not null || names.Count > 0 ? null : WorkerInfo.FindLaunched(new()
        {
            Variable = name => name == WorkerInfo.FileVariable && config is not null ? config : Environment.GetEnvironmentVariable(name),
        });
        string[] command = arguments.GetRequiredValue(_command);
        return new(command, config, place, workers, names, Pin: !arguments.GetValue(_noPin), AsJson(arguments))
        {
            GpusPerWorker = arguments.GetValue(_gpus),
        };
    }
}
