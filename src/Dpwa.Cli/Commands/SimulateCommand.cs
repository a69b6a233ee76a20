using System.CommandLine;
using Dpwa.Cli.Output;
using Dpwa.Cli.Simulate;
using Dpwa.Configuration;
using Dpwa.Simulation;
using Dpwa.Simulation.Problems;
using Dpwa.Simulation.Runs;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Commands;

internal sealed class SimulateCommand : DpwaCommand
{
    private readonly Option<string> _problem =
        Choice("--problem", "Optimization problem to simulate.", "logistic", "consensus", "logistic", "quadratic");
    private readonly Option<int?> _dim = Value<int?>(
        "--dim", "N",
        "Number of parameters, or of features for logistic without --data. [default: 1; logistic: 16]")
        .AtLeast(1).AtMost(10_000_000);
    private readonly Option<int> _workers = Value("--workers", "N", "Number of workers.", 16).AtLeast(1).AtMost(SimulationPlan.MaxWorkers);
    private readonly Option<string[]> _method = Value<string[]>(
        "--method", "NAME,NAME",
        $"Methods to compare: {string.Join(", ", GossipMethods.Names)}, or all-reduce (the synchronous baseline). "
        + "[default: auto]");
    private readonly Option<string[]> _topology =
        Value<string[]>("--topology", "NAME,NAME", "Topologies to compare, each with every method. [default: random]");
    private readonly Option<string[]> _set = Value<string[]>(
        "--set", "KEY=VALUE",
        "Override a configuration key, such as fetch_probability=0.5. Can be repeated.");
    private readonly Option<int> _rounds = Value(
        "--rounds", "N",
        "Number of rounds. A round is one step, or one second of virtual time.",
        50).AtLeast(1).AtMost(1_000_000);
    private readonly Option<int> _repeat =
        Value("--repeat", "N", "Number of runs with different seeds. Results are averaged.", 1).AtLeast(1).AtMost(100_000);
    private readonly Option<int> _seed = Value("--seed", "N", "Random seed.", 1);
    private readonly Option<double> _failureRate =
        Value("--failure-rate", "P", "Probability that two workers cannot reach each other in a round.", 0.0).AtLeast(0).AtMost(1);
    private readonly Option<double> _loss =
        Value("--loss", "P", "Probability that a message is lost, so that its sender times out.", 0.0).AtLeast(0).AtMost(1);
    private readonly Option<Distribution?> _latency = SimulateValues.Parsed(
        "--latency", "MS", "1, uniform:1:5 or lognormal:1:0.5",
        "Message latency in milliseconds: a constant, uniform:MIN:MAX or lognormal:MEDIAN:SIGMA. [default: 1]",
        SimulateValues.Latency);
    private readonly Option<Distribution?> _bandwidth = SimulateValues.Parsed(
        "--bandwidth", "RATE", "1Gbit, uniform:10Mbit:1Gbit or lognormal:100Mbit:0.5",
        "Bandwidth of each worker in each direction: a constant such as 1Gbit, uniform:MIN:MAX or lognormal:MEDIAN:SIGMA. "
        + "Sampled once per worker. [default: unlimited]",
        SimulateValues.Bandwidth);
    private readonly Option<int> _perHost = Value(
        "--per-host", "N",
        "Number of workers per machine. They share its --bandwidth; exchanges within a machine do not use it.",
        1).AtLeast(1).AtMost(SimulationPlan.MaxWorkers);
    private readonly Option<Stragglers?> _stragglers = SimulateValues.Parsed(
        "--stragglers", "KxF", "1x10 (one worker is ten times slower)",
        "Make K workers F times slower, such as 1x10.",
        SimulateValues.Slow);
    private readonly Option<Churn?> _churn = SimulateValues.Parsed(
        "--churn", "RATE:ROUNDS", "0.01 or 0.01:3 (probability:rounds)",
        "Probability that a worker crashes in a round, and the number of rounds until it restarts with its last model, such as 0.01:3.",
        SimulateValues.Deaths);
    private readonly Option<NetworkPartition[]?> _partition = SimulateValues.ParsedList(
        "--partition", "A-B@R-S", "1-256@10-20 (workers@rounds)",
        "Isolate workers A to B (numbered from 1) from the others during rounds R to S, such as 1-256@10-20. Can be repeated.",
        SimulateValues.Partition);
    private readonly Option<double?> _lr =
        Value<double?>("--lr", "RATE", "Learning rate. [default: 0.1; logistic: 0.5]").AtLeast(0).AtMost(1e6);
    private readonly Option<double> _noise = Value(
        "--noise", "SIGMA",
        "Standard deviation of the gradient noise (quadratic only).",
        1.0).AtLeast(0).AtMost(1e6);
    private readonly Option<double> _curvature =
        Value("--curvature", "C", "Curvature of the loss; 0 leaves only noise (quadratic only).", 1.0).AtLeast(0).AtMost(1e6);
    private readonly Option<int> _batch = Value("--batch", "N", "Batch size (logistic only).", 16).AtLeast(1).AtMost(100_000);
    private readonly Option<string?> _data = Value<string?>(
        "--data", "FILE",
        "CSV file with a header and one sample per line, label last (logistic only). [default: synthetic data]");
    private readonly Option<bool> _nonIid = Flag("--non-iid", "Use non-IID data: each worker gets only a few labels, or its own optimum.");
    private readonly Option<bool> _json = JsonOption();
    private readonly Option<bool> _csv = Flag("--csv", "Print the results as CSV, one row per round.");
    private readonly Option<string?> _plot =
        Value<string?>("--plot", "FILE", "Plot the loss (or, for consensus, the consensus distance) to a .png or .svg file.");

    public SimulateCommand()
        : base(
            "simulate",
            "Simulate gossip training with up to thousands of workers in one process.",
            "dpwa simulate",
            "dpwa simulate --workers 512 --rounds 20 --repeat 10 --failure-rate 0.01 --json",
            "dpwa simulate --problem quadratic --workers 8 --stragglers 1x10 --method dpwa,all-reduce",
            "dpwa simulate --problem logistic --non-iid --workers 32 --method dpwa,all-reduce --bandwidth 10Mbit --plot compared.svg")
    {
        AddOptions(
            _problem, _dim, _workers, _method, _topology, _set, _rounds, _repeat, _seed, _failureRate, _loss, _latency, _bandwidth,
            _perHost, _stragglers, _churn, _partition, _lr, _noise, _curvature, _batch, _data, _nonIid,
            _json, _csv, _plot);
        Validators.Add(result =>
        {
            if (result.GetValue(_json) && result.GetValue(_csv)) result.AddError("--json and --csv cannot be combined.");
            if (result.GetResult(_data) is not null && result.GetResult(_problem) is { Tokens: [{ Value: not "logistic" }] })
                result.AddError("--data requires --problem logistic.");
            if (result.GetResult(_plot) is not { Tokens: [{ Value: var plot }] }) return;
            if (!SimulationPlot.IsAvailable)
            {
                result.AddError(
                    "--plot is not available in the Python package, which has no plotting library. "
                    + "Install the .NET tool Dpwa.Cli, or use --csv and plot the values yourself.");
            }
            else if (Path.GetExtension(plot).ToLowerInvariant() is not (".png" or ".svg"))
                result.AddError($"--plot: '{plot}' must end in .png or .svg.");
            else if (Path.GetDirectoryName(plot) is { Length: > 0 } folder && !Directory.Exists(folder))
                result.AddError($"--plot: the directory {folder} does not exist.");
        });
    }

    protected override async Task<int> RunAsync(ParseResult arguments, CancellationToken ct)
    {
        IReadOnlyList<PlannedSimulation> plans = SimulationPlan.Of(
            arguments.GetValue(_workers), arguments.GetList(_method), arguments.GetList(_topology), arguments.GetValue(_set) ?? [],
            Settings(arguments));
        bool isQuiet = arguments.GetValue(_json) || arguments.GetValue(_csv);
        IReadOnlyList<SimulationReport> reports;
        try
        {
            reports = await Screen.ShowWorkAsync("Simulating", isQuiet, show =>
                Task.Run(() => SimulationPlan.Run(plans, plan => show(plan.Name), ct), ct));
        }
        catch (SimulationDivergedException e)
        {
            Screen.PrintErrors(e.Message);
            return ExitCode.Failed;
        }

        if (arguments.GetValue(_json)) SimulationOutput.PrintJson(reports);
        else if (arguments.GetValue(_csv)) SimulationOutput.PrintCsv(reports);
        else SimulationOutput.PrintTables(reports);
        return arguments.GetValue(_plot) is { } path ? Draw(reports, path) : ExitCode.Ok;
    }

    private static int Draw(IReadOnlyList<SimulationReport> reports, string path)
    {
        try
        {
            SimulationPlot.Write(path, reports);
            return ExitCode.Ok;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            Screen.PrintErrors($"Cannot write {path}: {e.Message}");
            return ExitCode.Failed;
        }
    }

    private SimulationSettings Settings(ParseResult arguments) => new()
    {
        Options = new(),
        Problem = new()
        {
            Kind = Enum.Parse<ProblemKind>(arguments.GetRequiredValue(_problem), ignoreCase: true),
            Dimension = arguments.GetValue(_dim),
            LearningRate = arguments.GetValue(_lr),
            Noise = arguments.GetValue(_noise),
            Curvature = arguments.GetValue(_curvature),
            BatchSize = arguments.GetValue(_batch),
            Data = arguments.GetValue(_data) is { } path ? LabelledData.Read(path) : null,
            NonIid = arguments.GetValue(_nonIid),
        },
        Rounds = arguments.GetValue(_rounds),
        Repeat = arguments.GetValue(_repeat),
        Seed = arguments.GetValue(_seed),
        Stragglers = arguments.GetValue(_stragglers),
        Churn = arguments.GetValue(_churn),
        Network = new()
        {
            Latency = arguments.GetValue(_latency) ?? new VirtualNetworkSettings().Latency,
            BytesPerSecond = arguments.GetValue(_bandwidth),
            WorkersPerHost = arguments.GetValue(_perHost),
            MessageLoss = arguments.GetValue(_loss),
            FailureRate = arguments.GetValue(_failureRate),
            Partitions = arguments.GetValue(_partition) ?? [],
        },
    };
}
