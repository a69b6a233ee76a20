using System.Globalization;
using Dpwa.Cli.Output;
using Spectre.Console;

namespace Dpwa.Cli.Bench;

/// <summary>The options of <c>dpwa bench</c>. Method and transport use the configuration's spelling.</summary>
internal sealed record BenchSettings(string Method, string Transport, long Bytes, int Tensors, int Workers, double TrainMs, int Steps)
{
    /// <summary>Gets whether exchanges run while the worker trains, so that it never waits for them.</summary>
    public bool IsBackground => Method == GossipMethods.AdPsgd;
}

/// <summary>The median and the 99th percentile. The mean would change with a single disturbance.</summary>
internal sealed record Spread(double Median, double P99)
{
    /// <summary>Returns null if there are no measurements.</summary>
    public static Spread? Of(IEnumerable<double> measurements)
    {
        double[] sorted = [.. measurements.Order()];
        return sorted.Length == 0 ? null : new(sorted[(sorted.Length - 1) / 2], sorted[(sorted.Length - 1) * 99 / 100]);
    }
}

/// <summary>
/// The results of all workers, as <c>--json</c> prints them. Programs rely on these names, and <c>docs/cli.md</c> explains
/// them.
/// </summary>
/// <param name="workers">The measurements of each worker, by phase. The first phase has no training, if the method allows that.</param>
internal sealed class BenchReport(BenchSettings settings, IReadOnlyList<List<StepMeasures>> workers)
{
    private readonly StepMeasures[] _all = [.. workers.SelectMany(parts => parts)];
    private readonly StepMeasures[] _first = [.. workers.Select(parts => parts[0])];
    private readonly StepMeasures[] _last = [.. workers.Select(parts => parts[^1])];

    public string Method => settings.Method;
    public string Transport => settings.Transport;
    public long Bytes => settings.Bytes;
    public int Tensors => settings.Tensors;
    public long PayloadBytes => _all.Max(part => part.PayloadBytes);
    public int Workers => settings.Workers;
    public double TrainMs => settings.TrainMs;
    public int Steps => settings.Steps;
    public int MeasuredExchanges => _all.Sum(part => part.Step.Count);
    public int FailedExchanges => _all.Sum(part => part.Failed);
    public string? LastFailure => _all.Select(part => part.LastFailure).LastOrDefault(failure => failure is not null);
    public Spread? ExchangeMs => Spread.Of(_first.SelectMany(part => settings.IsBackground ? part.Transfer : part.Blocked));
    public Spread? BlockedMs => Spread.Of(_last.SelectMany(part => part.Blocked));
    public Spread? LostMs => Spread.Of(_last.SelectMany(Lost));
    public double CpuMs => Median(_last.SelectMany(part => part.Cpu)) - Median(_last.SelectMany(part => part.CpuAlone));
    public double ReceivedPerStep => _last.Average(part => part.Received) / Steps;
    public double? MbPerS => PayloadBytes / 1e3 / Spread.Of(_first.SelectMany(part => part.Transfer))?.Median;
    public long AllocatedBytesPerStep => (long)Median(_first.SelectMany(part => part.AllocatedBytes));

    public void PrintTable()
    {
        IAnsiConsole console = Screen.Create();
        console.WriteLine(
            $"{Workers} workers exchange {Numbers.Bytes(Bytes)} in {Screen.Plural(Tensors, "tensor")}: "
            + $"method {Method}, transport {Transport}" + (TrainMs > 0 ? $", steps of {TrainMs} ms" : ""));
        Table table = Screen.Table("per step", "median", "p99");
        Add(settings.IsBackground ? "exchange in the background" : "exchange", ExchangeMs);
        if (TrainMs > 0) Add("training blocked", BlockedMs);
        if (TrainMs > 0) Add("step time overhead", LostMs);
        table.AddRow("CPU time", $"{Numbers.Show(CpuMs)} ms");
        table.AddRow("received", Numbers.Bytes(PayloadBytes * ReceivedPerStep));
        if (MbPerS is { } speed) table.AddRow("throughput", $"{Numbers.Bytes(speed * 1e6)}/s");
        console.Write(table);
        if (FailedExchanges > 0)
            console.MarkupLineInterpolated(
                $"[red]{Screen.Plural(FailedExchanges, "exchange")} failed (excluded from the timings).[/] Last error: {LastFailure}");

        void Add(string name, Spread? ms) => table.AddRow(name, $"{Numbers.Show(ms?.Median)} ms", $"{Numbers.Show(ms?.P99)} ms");
    }

    private static IEnumerable<double> Lost(StepMeasures part)
    {
        double alone = Median(part.Alone);
        return part.Step.Select(step => step - alone);
    }

    private static double Median(IEnumerable<double> measurements) => Spread.Of(measurements)?.Median ?? 0;
}
