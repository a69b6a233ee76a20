using System.CommandLine;
using Dpwa.Cli.Bench;
using Dpwa.Cli.Output;
using Dpwa.Configuration;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Commands;

internal sealed class BenchCommand : DpwaCommand
{
    private readonly IReadOnlyList<string> _all;
    private readonly Option<string> _size = Value("--size", "SIZE", "Model size, such as 45MB or 64MiB.", "45MB");
    private readonly Option<int> _tensors = Value("--tensors", "N", "Number of float32 tensors in the model.", 60).AtLeast(1);
    private readonly Option<int> _workers = Value("--workers", "N", "Number of workers.", 2).AtLeast(2);
    private readonly Option<string> _method = Choice(
        "--method",
        "Gossip method. ad-psgd exchanges in the background; dpwa pulls a peer's parameters and waits in every step.",
        "ad-psgd", "ad-psgd", "dpwa");
    private readonly Option<string> _transport = Choice("--transport", "Transport to measure.", "auto", "auto", "shared_memory", "tcp");
    private readonly Option<double> _trainMs =
        Value("--train-ms", "MS", "Duration of a simulated, CPU-bound training step.", 100.0).AtLeast(0).AtMost(3_600_000);
    private readonly Option<int> _steps =
        Value("--steps", "N", "Number of steps to measure on each worker, after a warm-up.", 50).AtLeast(1).AtMost(100_000);
    private readonly Option<bool> _json = JsonOption();
    private readonly Option<int?> _worker = new("--worker") { Hidden = true };

    public BenchCommand(IReadOnlyList<string> all)
        : base(
            "bench",
            "Measure exchange time and training overhead on this machine.",
            "dpwa bench",
            "dpwa bench --size 200MB --workers 4 --transport tcp --json",
            "dpwa bench --method dpwa --train-ms 0")
    {
        _all = all;
        AddOptions(_size, _tensors, _workers, _method, _transport, _trainMs, _steps, _json, _worker);
        _size.Validators.Add(result =>
        {
            if (result.Tokens is [{ Value: var size }] && Quantity.ParseBytes(size) is null)
                result.AddError($"--size: '{size}' is not a valid size. Use a value such as 45MB, 1GB, 64MiB or 4096.");
        });
    }

    protected override async Task<int> RunAsync(ParseResult arguments, CancellationToken ct)
    {
        BenchSettings settings = Settings(arguments);
        if (arguments.GetValue(_worker) is { } worker)
        {
            new BenchWorker(settings, worker).Run();
            return ExitCode.Ok;
        }

        ThrowIfUnfit(settings);
        bool isJson = arguments.GetValue(_json);
        try
        {
            IReadOnlyList<List<StepMeasures>> measures = await Screen.ShowWorkAsync(
                "Running the benchmark", isJson, _ => BenchWorkers.RunAsync(_all, settings.Workers, ct));
            var report = new BenchReport(settings, measures);
            if (isJson) Json.Print(Json.Of(report, MeasureJsonTypes.Default.BenchReport)!);
            else report.PrintTable();
            return ExitCode.Ok;
        }
        catch (LaunchException e)
        {
            Screen.PrintErrors(e.Message);
            return ExitCode.Failed;
        }
    }

    private static void ThrowIfUnfit(BenchSettings settings)
    {
        if (settings is { IsBackground: true, TrainMs: 0 })
            throw new LaunchException("--train-ms 0 requires --method dpwa, because ad-psgd overlaps exchanges with training.");
        if (settings.Bytes / sizeof(float) < settings.Tensors)
            throw new LaunchException($"Cannot split {settings.Bytes} bytes into {settings.Tensors} tensors. Change --size or --tensors.");

        // The model, and three snapshots of it.
        double needed = 4.0 * settings.Workers * settings.Bytes;
        long available = GC.GetGCMemoryInfo().TotalAvailableMemoryBytes;
        if (needed > available)
        {
            throw new LaunchException(
                $"The model is too large: {settings.Workers} workers need about {Numbers.Bytes(needed)}, "
                + $"but this machine has only {Numbers.Bytes(available)} of memory. Choose a smaller --size.");
        }
    }

    private BenchSettings Settings(ParseResult arguments) => new(
        arguments.GetRequiredValue(_method),
        arguments.GetRequiredValue(_transport),
        Quantity.ParseBytes(arguments.GetRequiredValue(_size))!.Value,
        arguments.GetValue(_tensors),
        arguments.GetValue(_workers),
        arguments.GetValue(_trainMs),
        arguments.GetValue(_steps));
}
