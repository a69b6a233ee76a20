using System.Diagnostics;
using System.Text.Json;

namespace Dpwa.Examples.Demo;

/// <summary>Runs the workers twice, with and without exchanges, and shows the results.</summary>
internal sealed class DemoRun(DemoOptions options)
{
    private readonly DemoScreen _screen = new(quiet: options.Json);

    public async Task<int> RunAsync()
    {
        long start = Stopwatch.GetTimestamp();
        DirectoryInfo directory = Directory.CreateTempSubdirectory("dpwa-demo-");
        try
        {
            _screen.Introduce(options.Steps);
            string config = Path.Combine(directory.FullName, "dpwa.yaml");
            LocalWorkers.WriteConfiguration(config, Shares.Workers);
            IReadOnlyDictionary<string, Progress> together = await RunWorkersAsync(
                "Together: each worker averages its model with random peers", config, StopSignal.Token);
            IReadOnlyDictionary<string, Progress> alone = await RunWorkersAsync(
                "Alone: the same workers and images, without averaging", config: null, StopSignal.Token);
            TimeSpan elapsed = Stopwatch.GetElapsedTime(start);
            if (options.Json)
                WriteJson(together, alone, elapsed);
            else
                _screen.Compare(together, alone, elapsed);
            return 0;
        }
        catch (OperationCanceledException)
        {
            Console.Error.WriteLine("Interrupted. All workers have been stopped.");
            return 130;
        }
        finally
        {
            directory.Delete(recursive: true);
        }
    }

    /// <summary>Starts all workers, shows their progress, and stops them when the last one has finished.</summary>
    private async Task<IReadOnlyDictionary<string, Progress>> RunWorkersAsync(string title, string? config, CancellationToken interrupted)
    {
        var workers = Shares.Workers.ToDictionary(name => name, name => new Progress { Worker = name, Steps = options.Steps });
        var allFinished = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        using DemoScreen.Table table = _screen.Begin(title);
        await new LocalWorkers(Shares.Workers, config, name => ["--worker", name, "--steps", $"{options.Steps}"], Show).RunAsync(
            allFinished.Task, interrupted);
        return workers;

        bool Show(string worker, string line)
        {
            if (Progress.Read(line) is not { } progress)
                return false;
            workers[worker] = progress;
            table.Show(workers.Values);
            if (workers.Values.All(w => w.Finished))
                allFinished.TrySetResult();
            return true;
        }
    }

    private static void WriteJson(
        IReadOnlyDictionary<string, Progress> together, IReadOnlyDictionary<string, Progress> alone, TimeSpan elapsed)
    {
        var result = new DemoResult(
            [
                .. Shares.Workers.Select(name => new WorkerSummary(
                    name,
                    together[name].Exchanges,
                    together[name].Failed,
                    together[name].Clock,
                    together[name].Accuracy!.Value,
                    alone[name].Accuracy!.Value)),
            ],
            Math.Round(elapsed.TotalSeconds, 1));
        Console.WriteLine(JsonSerializer.Serialize(result, DemoJson.Default.DemoResult));
    }
}
