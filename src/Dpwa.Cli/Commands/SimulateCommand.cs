using System.CommandLine;
using Dpwa.Cli.Output;
using Dpwa.Cli.Simulate;
using Dpwa.Simulation;
using Dpwa.Simulation.Network;
using Dpwa.Simulation.Problems;
using Dpwa.Simulation.Runs;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Commands;

internal sealed class SimulateCommand : DpwaCommand
{
    private readonly Option<string> _problem =
        Choice("--problem", "The problem to solve.", "logistic", "consensus", "logistic", "quadratic");
    private readonly Option<int?> _dim = Value<int?>(
        "--dim", "N",
        "The number of parameters; for logistic without --data, the number of features. [default: 1; logistic: 16]")
        .AtLeast(1).AtMost(10_000_000);
    private readonly Option<int> _nodes = Value("--nodes", "N", "The number of workers.", 16).AtLeast(1).AtMost(SimulationPlan.MaxWorkers);
    private readonly Option<string[]> _method = Value<string[]>(
        "--method", "NAME,NAME",
        $"Gossip methods to compare: {string.Join(", ", GossipMethods.Names)}; and all-reduce, the synchronous baseline. "
        + "[default: ad-psgd]");
    private readonly Option<string[]> _topology =
        Value<string[]>("--topology", "NAME,NAME", "Topologies to compare, each with each method. [default: the method's own]");
    private readonly Option<string[]> _set = Value<string[]>(
        "--set", "KEY=VALUE",
        "A key of the configuration and its value, for example fetch_probability=0.5. Repeat the option for more keys.");
    private readonly Option<int> _rounds = Value(
        "--rounds", "N",
        "The number of rounds. A round is one step, or one second of virtual time.",
        50).AtLeast(1).AtMost(1_000_000);
    private readonly Option<int> _repeat =
        Value("--repeat", "N", "The number of repetitions with other seeds. Results are means.", 1).AtLeast(1).AtMost(100_000);
    private readonly Option<int> _seed = Value("--seed", "N", "The seed of everything random.", 1);
    private readonly Option<double> _failureRate =
        Value("--failure-rate", "P", "The chance that two workers cannot reach each other in a round.", 0.0).AtLeast(0).AtMost(1);
    private readonly Option<double> _loss =
        Value("--loss", "P", "The chance that a message is lost, which the sender notices only by a timeout.", 0.0).AtLeast(0).AtMost(1);
    private readonly Option<Distribution?> _latency = SimulateValues.Parsed(
        "--latency", "MS", "1, uniform:1:5 or lognormal:1:0.5",
        "The latency of a message in milliseconds: 1, uniform:1:5 or lognormal:MEDIAN:SIGMA. [default: 1]",
        SimulateValues.Latency);
    private readonly Option<Distribution?> _bandwidth = SimulateValues.Parsed(
        "--bandwidth", "RATE", "1Gbit, uniform:10Mbit:1Gbit or lognormal:100Mbit:0.5",
        "The bandwidth of each worker's link in each direction: 1Gbit, or uniform:10Mbit:1Gbit or lognormal:MEDIAN:SIGMA, "
        + "drawn once per worker. [default: unlimited]",
        SimulateValues.Bandwidth);
    private readonly Option<int> _perHost = Value(
        "--per-host", "N",
        "The number of workers on each machine. They share its --bandwidth, and exchange on the machine without it.",
        1).AtLeast(1).AtMost(SimulationPlan.MaxWorkers);
    private readonly Option<Stragglers?> _stragglers = SimulateValues.Parsed(
        "--stragglers", "KxF", "1x10, for one worker that needs ten times as long",
        "K workers need F times as long for a step, for example 1x10.",
        SimulateValues.Slow);
    private readonly Option<Churn?> _churn = SimulateValues.Parsed(
        "--churn", "RATE:ROUNDS", "0.01 or 0.01:3, a chance and a number of rounds",
        "The chance that a worker dies in a round, and the number of rounds until it returns with the model it had, for example 0.01:3.",
        SimulateValues.Deaths);
    private readonly Option<NetworkPartition[]?> _partition = SimulateValues.ParsedList(
        "--partition", "A-B@R-S", "1-256@10-20, workers and rounds",
        "Workers A to B (from 1) and the others cannot reach each other from round R to round S, for example 1-256@10-20. "
        + "Repeat the option for more partitions.",
        SimulateValues.Partition);
    private readonly Option<double?> _lr =
        Value<double?>("--lr", "RATE", "The learning rate. [default: 0.1; logistic: 0.5]").AtLeast(0).AtMost(1e6);
    private readonly Option<double> _noise = Value(
        "--noise", "SIGMA",
        "quadratic: the standard deviation of the noise in a gradient's coordinates.",
        1.0).AtLeast(0).AtMost(1e6);
    private readonly Option<double> _curvature =
        Value("--curvature", "C", "quadratic: the curvature; 0 for noise only.", 1.0).AtLeast(0).AtMost(1e6);
    private readonly Option<int> _batch = Value("--batch", "N", "logistic: the batch size.", 16).AtLeast(1).AtMost(100_000);
    private readonly Option<string?> _data = Value<string?>(
        "--data", "FILE",
        "logistic: a CSV file with a header, then one sample per line with its label last. [default: synthetic samples]");
    private readonly Option<bool> _nonIid = Flag("--non-iid", "Give each worker different data: few labels, or its own optimum.");
    private readonly Option<bool> _json = JsonOption();
    private readonly Option<bool> _csv = Flag("--csv", "Report as CSV, one line per round.");
    private readonly Option<string?> _plot =
        Value<string?>("--plot", "FILE", "Draw the loss over time into a .png or .svg file; for consensus, the consensus distance.");

    public SimulateCommand()
        : base(
            "simulate",
            "Simulates gossip methods with up to thousands of workers in one process, with the production code on virtual time.",
            "dpwa simulate",
            "dpwa simulate --nodes 512 --rounds 20 --repeat 10 --failure-rate 0.01 --json",
            "dpwa simulate --problem quadratic --nodes 8 --stragglers 1x10 --method dpwa,all-reduce",
            "dpwa simulate --problem logistic --non-iid --nodes 32 --method dpwa,all-reduce --bandwidth 10Mbit --plot compared.svg")
    {
        AddOptions(
            _problem, _dim, _nodes, _method, _topology, _set, _rounds, _repeat, _seed, _failureRate, _loss, _latency, _bandwidth,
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
                    "--plot needs the .NET tool Dpwa.Cli, because the command in the Python package has no graphics library. "
                    + "Install the tool, or use --csv and draw the values yourself.");
            }
            else if (Path.GetExtension(plot).ToLowerInvariant() is not (".png" or ".svg"))
                result.AddError($"--plot: '{plot}' must end in .png or .svg.");
            else if (Path.GetDirectoryName(plot) is { Length: > 0 } folder && !Directory.Exists(folder))
                result.AddError($"--plot: there is no folder {folder}.");
        });
    }

    protected override async Task<int> RunAsync(ParseResult arguments, CancellationToken ct)
    {
        IReadOnlyList<PlannedSimulation> plans = SimulationPlan.Of(
            arguments.GetValue(_nodes), arguments.GetList(_method), arguments.GetList(_topology), arguments.GetValue(_set) ?? [],
            Settings(arguments));
        bool isQuiet = arguments.GetValue(_json) || arguments.GetValue(_csv);
        IReadOnlyList<SimulationReport> reports;
        try
        {
            reports = await Screen.ShowWorkAsync("simulating", isQuiet, show =>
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
