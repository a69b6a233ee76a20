using System.Diagnostics;
using Dpwa.TorchSharp;
using Dpwa.TorchSharp.Binding;
using static TorchSharp.torch;

namespace Dpwa.Gpu;

/// <summary>The surroundings of a worker: its device, and the files in the current folder that it shares with its peer.</summary>
internal static class Trial
{
    private static readonly TimeSpan Timeout = TimeSpan.FromMinutes(2);

    public static int Rank { get; } = WorkerInfo.Find().Rank;

    public static bool IsOnGpu { get; } = Environment.GetEnvironmentVariable("DPWA_TEST_DEVICE") is null or "cuda";

    public static Device Device { get; } = InitializeDevice(IsOnGpu ? CUDA : CPU);

    public static DpwaTrainingOptions Options => new() { Tensors = new() { SimulatedGpu = IsOnGpu ? default : SimulatedGpu.InRealTime } };

    public static WorkerDecisions DecisionsOf(DpwaTraining training) => training.Adapter.Connection.Worker.View.Status.Decisions;

    /// <summary>Waits until the other worker has made the same call, and returns its text.</summary>
    public static string Exchange(string topic, string text = "")
    {
        File.WriteAllText($"{topic}{Rank}.tmp", text);
        File.Move($"{topic}{Rank}.tmp", $"{topic}{Rank}");
        string theirs = $"{topic}{1 - Rank}";
        var waited = Stopwatch.StartNew();
        while (!File.Exists(theirs))
        {
            if (waited.Elapsed > Timeout)
                throw new TimeoutException($"The other worker has not reached '{topic}'.");
            Thread.Sleep(10);
        }

        return File.ReadAllText(theirs);
    }

    /// <summary>Writes the cells of a row of the Markdown table.</summary>
    public static void Report(params string[] cells) => File.WriteAllText("report.md", $"| {string.Join(" | ", cells)} |\n");
}
