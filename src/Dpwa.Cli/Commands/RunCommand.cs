using System.Collections;
using System.CommandLine;
using System.CommandLine.Help;
using System.CommandLine.Parsing;
using Dpwa.Cli.Estimate;
using Dpwa.Cli.Join;
using Dpwa.Cli.Run;
using Dpwa.Cli.Run.Machine;
using Dpwa.Cli.Run.Processes;
using Dpwa.Cli.Run.Workers;
using Dpwa.Configuration;
using Dpwa.Configuration.Launchers;
using Dpwa.Monitoring;
using Dpwa.Ranks;
using Dpwa.Ranks.Client;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Commands;

/// <summary>The command <c>dpwa run</c>. It reads the options, joins a token's run, and starts a <see cref="LaunchSupervisor"/>.</summary>
/// <remarks>
/// With <c>--detach</c>, the command only starts itself again with the hidden option <c>--background</c>. Otherwise, it
/// first claims the log directory, and then obtains ranks if there is a token. It holds both until the workers have ended.
/// </remarks>
internal sealed class RunCommand : DpwaCommand
{
    public const string Usage = "dpwa run [options] PROGRAM [ARGS...]";

    private const string OnFailure = "on-failure";
    private static readonly TimeSpan FirstRestartDelay = TimeSpan.FromSeconds(1);

    private readonly Argument<string[]> _command = new("PROGRAM")
    {
        Description = "PROGRAM is a script (.py), a .NET assembly (.dll) or any command. All that follows it is passed to it, with "
            + "{name}, {rank} and {config} replaced for each worker.",
        Arity = ArgumentArity.ZeroOrMore,
    };
    private readonly Option<string?> _config = new("--config", "-c")
    {
        Description = "Configuration file. [default: dpwa.yaml if it exists]",
        HelpName = "FILE",
    };
    private readonly Option<int?> _workers = Value<int?>(
        "--workers", "N", "Number of workers. With --invite, the maximum on all machines. [default: this machine's in the configuration]")
        .AtLeast(1);
    private readonly Option<string[]> _names = Value<string[]>(
        "--names", "w1,w2", "Start only these workers, regardless of their hosts. With --join, take these ranks.");
    private readonly Option<int?> _gpus = Value<int?>(
        "--gpus-per-worker", "N", "GPUs to reserve for each worker, such as one per torchrun rank. [default: 1, shared if necessary]")
        .AtLeast(1);
    private readonly Option<string?> _method = Value<string?>(
        "--method", "NAME", $"Averaging method: {string.Join(", ", GossipMethods.Names)}. [default: the configuration's, or auto]")
        .AcceptOnlyFromAmong([.. GossipMethods.Names]);
    private readonly Option<double?> _maxUpload = Value<double?>(
        "--max-upload", "MBIT", "Upload limit of each worker, in Mbit/s, not counting shared memory. [default: no limit]")
        .AtLeast(0.001).AtMost(1e6);
    private readonly Option<double?> _lrFactor = Value<double?>(
        "--lr-factor", "X", "Factor for the learning rate. [default: depends on the workers]")
        .AtLeast(0.01).AtMost(100);
    private readonly Option<bool> _otherData = Flag("--accept-other-data", "Take part in the run even if its data differ.");
    private readonly Option<bool> _anyway =
        Flag("--continue-anyway", "Take part in the run even if its settings, frozen weights or data differ, or it is suspended.");
    private readonly EstimateOptions _estimate = new();
    private readonly TorchrunOptions _torchrun = new();
    private readonly JoinOptions _joining;
    private readonly Option<bool> _detach = Flag("--detach", "Run in the background. End the run with 'dpwa stop'.");
    private readonly Option<bool> _background = new("--background") { Hidden = true };
    private readonly Option<string> _logs = Logs();
    private readonly Option<string> _restart =
        Value("--restart", "POLICY", "'on-failure' restarts a failed worker, after 1 to 30 s.", "never")
        .AcceptOnlyFromAmong("never", OnFailure);
    private readonly Option<double?> _grace = Value<double?>(
        "--grace", "SECONDS",
        "Time that workers get to shut down. [default: 120, or 600 under a scheduler, and longer for an upload to the relay]")
        .AtLeast(0).AtMostADay();
    private readonly Option<bool> _noPin = Flag("--no-pin", "Do not pin each worker to its own CPUs.");
    private readonly Option<bool> _noStagger = Flag("--no-stagger", "Do not let the first worker prepare the data before the others.");
    private readonly Option<bool> _verbose = Flag("--verbose", "Also show debug messages, every progress bar and the whole summary.");
    private readonly Option<bool> _json = JsonOption("Print one JSON object per line.");

    private LaunchArguments _typed = new(Options: [], Command: [], HasDashes: false);

    public RunCommand()
        : base(
            "run",
            "Launch and supervise the workers on this machine.",
            "dpwa run --workers 2 train.py --epochs 3",
            "dpwa run --estimate --workers 4 train.py",
            "dpwa run --workers 4 --restart on-failure out/MyTraining.dll",
            "dpwa run --nproc-per-node gpu -m package.train",
            "dpwa run --invite --workers 3 train.py",
            "dpwa run --join $TOKEN trl sft --config sft.yaml",
            "dpwa run --config cluster.yaml --detach ./train")
    {
        _joining = new(_workers, _names, _torchrun);
        _command.Validators.Add(RejectMisplacedToken);
        Add(_command);
        AddGroup("Workers", _workers, _torchrun.PerMachine, _gpus, _config, _names, _torchrun.Module);
        AddGroup("Training", _method, _lrFactor, _maxUpload, _otherData, _anyway);
        AddGroup("Before a run", _estimate.All);
        AddGroup("Several machines", _joining.All);
        AddGroup("Processes", _detach, _restart, _grace, _noPin, _noStagger);
        AddGroup("Output", _logs, _verbose, _json);
        AddOptions([_background, .. _torchrun.Hidden]);
        Validators.Add(result =>
        {
            if (_typed.Command is []) result.AddError("The program is missing, as in 'dpwa run --workers 2 train.py'.");
            string? problem = _estimate.Problem(result) ?? _joining.Problem(result, isEstimate: _estimate.IsOn(result));
            if (problem is not null) result.AddError(problem);
            if (result.GetResult(_names) is not { Implicit: false } names) return;
            if (result.GetResult(_workers) is { Implicit: false }) result.AddError("--names and --workers cannot be combined.");
            if (names.Tokens.All(token => token.Value.Trim(' ', ',').Length == 0))
                result.AddError("--names requires at least one worker name.");
        });
    }

    /// <summary>Takes the words after <c>dpwa run</c>, and returns the parser's arguments; see <see cref="LaunchArguments"/>.</summary>
    /// <exception cref="LaunchException">An option before the program is unknown.</exception>
    public string[] Prepare(string[] words)
    {
        _typed = LaunchArguments.Split(words, [.. Options, new HelpOption()]);
        return [Name, .. _typed.Options, LaunchArguments.Dashes, .. _typed.Command];
    }

    protected override async Task<int> RunAsync(ParseResult arguments, CancellationToken ct)
    {
        if (_estimate.IsOn(arguments.CommandResult)) return await EstimateAsync(arguments, ct);
        if (arguments.GetValue(_detach) && !arguments.GetValue(_background))
        {
            string[] dashes = _typed.HasDashes ? [LaunchArguments.Dashes] : [];
            return await BackgroundRun.StartAsync([Name, _background.Name, .. _typed.Options, .. dashes, .. _typed.Command]);
        }

        var gpus = GpuList.Own();
        int? perMachine = _torchrun.CountWorkers(arguments, gpus);
        JoinRequest? joining = _joining.Request(arguments, arguments.GetValue(_method), perMachine);
        LaunchRequest request = Request(arguments, gpus, perMachine, isJoining: joining is not null);
        SupervisorOptions options = Supervision(arguments, request);
        using var directory = LogDirectory.Claim(LogDirectory.OfTask(arguments.GetRequiredValue(_logs)), options.Grace, request.Names);
        using PublishedConfig? published =
            request.Launched is { } launched ? PublishedConfig.TryWrite(launched.RunFile, launched.Options) : null;
        Action<LaunchEvent> show = options.NewOutput();
        WarnOfUnknownVariables(request, show);
        if (joining is null) return await new LaunchSupervisor(request, options, directory, joined: null, show).RunAsync(ct);

        joining = joining with { Command = request.Command, Logs = directory.Record.Logs! };
        if (joining.Invites) joining = JoinState.Resume(joining);
        await using JoinedRun? joined = await JoinAsync(joining, request, directory, show);
        if (joined is null) return ExitCode.Ok;

        Invitation? invitation = InvitationOf(joining, request);
        request = request with { Config = directory.TemporaryConfig, Names = joined.Names, ArePortsChecked = true };
        var supervisor = new LaunchSupervisor(request, options, directory, joined, show) { Invitation = invitation };
        return await supervisor.RunAsync(ct);
    }

    private Task<int> EstimateAsync(ParseResult arguments, CancellationToken ct)
    {
        Option[] ofRealRun = [_names, _detach, _torchrun.PerMachine];
        if (ofRealRun.FirstOrDefault(option => arguments.GetResult(option) is { Implicit: false }) is { } conflict)
            throw new LaunchException($"--estimate runs one process on its own, so remove {conflict.Name}.");

        // As with a token, neither the options nor a scheduler choose the worker to start.
        LaunchRequest request = Request(arguments, GpuList.Own(), null, isJoining: true);
        PlannedRun planned = _joining.Plan(arguments, _estimate.Prices(arguments));
        return new TrialRun(request, planned, arguments.GetValue(_json)).RunAsync(ct);
    }

    private static Invitation? InvitationOf(JoinRequest joining, LaunchRequest request)
    {
        if (!joining.Invites) return null;
        return new Invitation(joining.Token, request.Command, request.GpusPerWorker, request.Overrides.Method, request.Overrides.LrFactor)
        {
            PrefersExecutable = request.PrefersExecutable,
            SettingsFile = SettingsFileOf(request),
            Variables = [.. EnvironmentOptions.Current.Assignments],
        };
    }

    private static string? SettingsFileOf(LaunchRequest request) => request.Config ?? ConfigurationFile.Find();

    /// <summary>Returns null if the run has ended, so that there is nothing to do.</summary>
    private static async Task<JoinedRun?> JoinAsync(
        JoinRequest joining, LaunchRequest request, LogDirectory directory, Action<LaunchEvent> show)
    {
        // Validate first, so that a typo does not use up a rank.
        WorkerCommand.Resolve(request.Command, request.PrefersExecutable);
        request.Gpus.Check(joining.Local ?? 1, request.GpusPerWorker, request.Command);
        string? file = SettingsFileOf(request);
        DpwaOptions settings = request.Overrides.ApplyTo(file is null ? new() : ConfigurationReader.Load(file, workers: []));
        try
        {
            JoinedRun joined = await JoinedRun.EnterAsync(
                joining, settings, options => directory.WriteConfig(options), text => show(Notice.Waiting(text)), CancellationToken.None);
            if (!joined.Saved.Record.Command.SequenceEqual(request.Command))
            {
                // Machines may use different commands, for example for their batch sizes, so this is not an error.
                string earlier = TokenArgument.Redact(Invitation.Format(joined.Saved.Record.Command));
                joined.Notes.Add(MessageLine.Warning($"The command differs from the one used earlier ({earlier}), but the "
                    + "run is the same. For a new experiment, choose a new name with --run."));
            }

            return joined;
        }
        catch (DpwaJoinException e) when (e.HasRunEnded)
        {
            show(Notice.Waiting(e.Message));
            return null;
        }
    }

    private static void WarnOfUnknownVariables(LaunchRequest request, Action<LaunchEvent> show)
    {
        // A scheduler starts this command once for each worker.
        if (request.Launched is { LocalRank: > 0 }) return;
        IDictionary environment = Environment.GetEnvironmentVariables();
        if (!KnownVariables.FindUnknown(environment).Any()) return;

        DpwaOptions? settings = request.Launched?.Options;
        if (SettingsFileOf(request) is { } file) settings ??= ConfigurationReader.Load(file, workers: [], prefersFile: true);
        foreach (string warning in KnownVariables.Warnings(environment, settings?.ClusterKey))
            show(Notice.Warning("unknownVariable", warning));
    }

    private static void RejectMisplacedToken(ArgumentResult result)
    {
        if (result.Tokens is [var program, ..] && program.Value.Contains(JoinToken.Prefix, StringComparison.Ordinal))
            result.AddError("The token must come directly after --join.");
    }

    private SupervisorOptions Supervision(ParseResult arguments, LaunchRequest request)
    {
        bool isUnderScheduler = request.Launched is not null || LogDirectory.SchedulerTask(Environment.GetEnvironmentVariable).Length > 0;
        TimeSpan grace = isUnderScheduler ? WorkerGroup.SchedulerGrace : WorkerGroup.DefaultGrace;
        if (arguments.GetValue(_grace) is { } seconds) grace = TimeSpan.FromSeconds(seconds);
        return new SupervisorOptions(
            grace,
            isUnderScheduler,
            RestartDelay: arguments.GetValue(_restart) == OnFailure ? FirstRestartDelay : null,
            Staggers: !arguments.GetValue(_noStagger) && Environment.GetEnvironmentVariable("DPWA_STAGGER") is not "0",
            InBackground: arguments.GetValue(_background),
            PrintsJson: arguments.GetValue(_json),
            IsVerbose: arguments.GetValue(_verbose))
        {
            WaitsForUpload = arguments.GetValue(_grace) is null,
        };
    }

    /// <summary>Returns the worker that a scheduler has assigned to this process; null if there is no scheduler.</summary>
    private static WorkerInfo? FindLaunched(string? config)
    {
        return WorkerInfo.FindLaunched(new() { Variable = Variable });

        string? Variable(string name)
        {
            if (name == WorkerInfo.FileVariable && config is not null) return config;
            return Environment.GetEnvironmentVariable(name);
        }
    }

    private LaunchRequest Request(ParseResult arguments, GpuList gpus, int? perMachine, bool isJoining)
    {
        string? config = arguments.GetValue(_config);
        int? workers = null;
        IReadOnlyList<string> names = [];
        WorkerInfo? launched = null;
        bool isStandalone = _torchrun.Standalone(arguments.CommandResult) is not null;
        if (!isJoining)
        {
            workers = arguments.GetValue(_workers) ?? perMachine;
            names = arguments.GetList(_names);

            // Workers that the user selects take precedence over the rank that a scheduler has assigned.
            if (workers is null && names.Count == 0 && !isStandalone) launched = FindLaunched(config);
        }

        string[] command = arguments.GetValue(_torchrun.Module) ? [Interpreters.ModuleFlag, .. _typed.Command] : _typed.Command;
        return new LaunchRequest(
            command, config, launched, workers, names, Pin: !arguments.GetValue(_noPin), JsonLogs: arguments.GetValue(_json))
        {
            Gpus = gpus,
            PrefersExecutable = _typed.HasDashes || _torchrun.AvoidsPython(arguments),
            IsStandalone = isStandalone,
            Overrides = new SettingOverrides(
                arguments.GetValue(_method), arguments.GetValue(_maxUpload), arguments.GetValue(_lrFactor), arguments.GetValue(_anyway),
                arguments.GetValue(_otherData)),
            GpusPerWorker = arguments.GetValue(_gpus),
        };
    }
}
