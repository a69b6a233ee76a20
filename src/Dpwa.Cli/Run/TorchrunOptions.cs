using System.CommandLine;
using System.CommandLine.Parsing;
using Dpwa.Cli.Run.Machine;

namespace Dpwa.Cli.Run;

/// <summary>The options of torchrun. Each either has the same meaning in <c>dpwa run</c>, or is an error that says what to use.</summary>
internal sealed class TorchrunOptions
{
    private const string UseToken =
        "For several machines, pass '--invite --workers N' on the first one, and run the command that it prints on the others.";
    private const string NeedsNoRendezvous = "Remove it: local workers get free ports, and other machines use --join.";
    private const string OutputIsFixed = "Remove it: each worker's output goes to the terminal, and to a file in the directory of --logs.";
    private const string NoEquivalent = "Remove it: Dpwa has no equivalent.";

    private readonly Option<bool> _standalone = new("--standalone") { Hidden = true };
    private readonly Option<string?> _nodes = new("--nnodes") { Hidden = true };
    private readonly Option<bool> _noPython = new("--no-python", "--no_python") { Hidden = true };
    private readonly Option[] _refused =
    [
        Refused<string>("--node-rank", "Remove it: each machine gets its ranks when it joins."),
        Refused<string>("--master-addr", NeedsNoRendezvous),
        Refused<string>("--master-port", NeedsNoRendezvous),
        Refused<string>("--rdzv-backend", NeedsNoRendezvous),
        Refused<string>("--rdzv-endpoint", NeedsNoRendezvous),
        Refused<string>("--rdzv-conf", NeedsNoRendezvous),
        Refused<string>("--rdzv-id", "Remove it, or name the run of a token with --run."),
        Refused<string>("--local-addr", "Use --address, with --invite or --join."),
        Refused<string>("--max-restarts", "Use '--restart on-failure', which has no limit. Without it, no worker is restarted."),
        Refused<string>("--shutdown-timeout", "Use --grace."),
        Refused<string>("--log-dir", "Use --logs."),
        Refused<string>("--redirects", OutputIsFixed, "-r"),
        Refused<string>("--tee", OutputIsFixed, "-t"),
        Refused<string>("--local-ranks-filter", OutputIsFixed),
        Refused<string>("--duplicate-stdout-filters", OutputIsFixed),
        Refused<string>("--duplicate-stderr-filters", OutputIsFixed),
        Refused<string>("--logs-specs", OutputIsFixed),
        Refused<string>("--numa-binding", "Remove it: each worker is pinned to its own CPUs, unless you pass --no-pin."),
        Refused<bool>("--virtual-local-rank", "Remove it: each worker already sees only its own GPU."),
        Refused<bool>("--run-path", NoEquivalent),
        Refused<string>("--event-log-handler", NoEquivalent),
        Refused<string>("--monitor-interval", NoEquivalent),
        Refused<string>("--role", NoEquivalent),
        Refused<string>("--signals-to-handle", NoEquivalent),
        Refused<string>("--start-method", NoEquivalent),
    ];

    public TorchrunOptions()
    {
        PerMachine.Validators.Add(RequireCount);
        _nodes.Validators.Add(result =>
        {
            if (result.Tokens is [{ Value: not ("1" or "1:1") }]) result.AddError($"dpwa run accepts only --nnodes 1. {UseToken}");
        });
    }

    public Option<string?> PerMachine { get; } = new("--nproc-per-node", "--nproc_per_node", "--local")
    {
        Description = "Number of workers on this machine, also with a token. 'gpu' and 'cpu' start one for each; 'auto' prefers GPUs.",
        HelpName = "N",
    };

    public Option<bool> Module { get; } = new("--module", "-m") { Description = "Run PROGRAM as a Python module, like 'python -m'." };

    /// <summary>The options that the help does not show.</summary>
    public Option[] Hidden => [_standalone, _nodes, _noPython, .. _refused];

    /// <summary>Returns the option with which the user has limited the run to this machine, or null.</summary>
    public Option? Standalone(CommandResult result) =>
        new Option[] { _standalone, _nodes }.FirstOrDefault(option => result.GetResult(option) is { Implicit: false });

    public bool AvoidsPython(ParseResult arguments) => arguments.GetValue(_noPython);

    /// <summary>Returns the number of workers that <c>--nproc-per-node</c> asks for; null if it is not given.</summary>
    /// <exception cref="LaunchException">It asks for a worker on each GPU, and there is none.</exception>
    public int? CountWorkers(ParseResult arguments, GpuList gpus) => arguments.GetValue(PerMachine) switch
    {
        null => null,
        "gpu" or "auto" when gpus.Devices.Count > 0 => gpus.Devices.Count,
        "gpu" => throw new LaunchException("--nproc-per-node gpu has found no NVIDIA GPU. Pass the number of workers instead."),
        "auto" when GpuList.MayHaveOtherBrand =>
            throw new LaunchException("--nproc-per-node auto counts only NVIDIA GPUs. Pass the number of workers, or 'cpu'."),
        "cpu" or "auto" => Environment.ProcessorCount,
        var number => int.Parse(number),
    };

    private static void RequireCount(OptionResult result)
    {
        if (result.Tokens is not [{ Value: var value }] || value is "gpu" or "cpu" or "auto") return;
        if (!int.TryParse(value, out int count) || count < 1)
            result.AddError($"{result.TypedName()} must be at least 1, or one of gpu, cpu and auto, but is '{value}'.");
    }

    private static Option<T> Refused<T>(string name, string advice, params string[] aliases)
    {
        // torchrun also accepts each name with underscores.
        string underscored = $"--{name[2..].Replace('-', '_')}";
        var option = new Option<T>(name, aliases) { Hidden = true };
        if (underscored != name) option.Aliases.Add(underscored);
        option.Validators.Add(result =>
        {
            // The parser also validates a flag that is absent.
            if (!result.Implicit) result.AddError($"dpwa run does not have torchrun's {result.TypedName()}. {advice}");
        });
        return option;
    }
}
