using System.Diagnostics;
using System.Text.Json;
using Dpwa.Examples.CharGpt.Model;
using Dpwa.Examples.CharGpt.Text;
using Dpwa.Examples.CharGpt.Training;
using TorchSharp;

namespace Dpwa.Examples.CharGpt.Cluster;

/// <summary>
/// Runs the whole example: trains the workers as processes on this machine, then the first worker alone in this
/// process, and compares the results.
/// </summary>
internal sealed class ClusterRun(Settings settings, Display display, Corpus corpus)
{
    public async Task RunAsync(CancellationToken interrupted)
    {
        long start = Stopwatch.GetTimestamp();
        DirectoryInfo directory = Directory.CreateTempSubdirectory("dpwa-chargpt-");
        try
        {
            // Validate the options before any worker starts.
            string config = Path.Combine(directory.FullName, "dpwa.yaml");
            LocalWorkers.WriteConfiguration(config, settings.Names, settings.ClusterSettings);
            var cluster = DpwaOptions.Load(config);
            _ = new Windows(corpus.Of(new DataShard(0, settings.Workers)), settings.Context, settings.BatchSize);
            _ = new Windows(corpus.Validation, settings.Context, settings.BatchSize);
            using Gpt mean = settings.CreateModel(corpus.Tokenizer.Count);
            long parameters = mean.parameters().Sum(p => p.numel());
            display.Say(
                $"Training a GPT with {parameters:N0} parameters on {corpus.Description} ({corpus.Length:N0} characters, "
                    + $"vocabulary size {corpus.Tokenizer.Count}). Each worker gets one shard of the text.");

            display.Say(
                $"Together: {settings.Workers} workers, {settings.Method}, one exchange every "
                    + $"{(cluster.ExchangeEvery == 1 ? "step" : $"{cluster.ExchangeEvery} steps")}");
            string modelFile = Path.Combine(directory.FullName, "mean.model");
            IReadOnlyList<WorkerSummary> workers = await TrainAsync(config, modelFile, interrupted);
            string first = settings.Names[0];
            mean.load(modelFile);
            double meanLoss = Evaluation.Loss(mean, corpus.Validation);

            display.Say($"Alone: {first} again, with the same batches but without averaging");
            using Gpt net = settings.CreateModel(corpus.Tokenizer.Count);
            WorkerSummary alone = new Trainer(settings, corpus, new DataShard(0, settings.Workers)).Run(
                first, net, cluster: null, display.Say, interrupted);

            string? sample = display.ShowSample(mean, corpus, settings);
            display.Show(
                new RunResult(
                    corpus.Description,
                    settings.Method,
                    cluster.ExchangeEvery,
                    parameters,
                    workers,
                    meanLoss,
                    alone,
                    Math.Round(Stopwatch.GetElapsedTime(start).TotalSeconds, 1),
                    sample));
            if (settings.Save is not null)
                mean.save(settings.Save);
        }
        finally
        {
            directory.Delete(recursive: true);
        }
    }

    /// <summary>Runs all workers until they end, and returns their results in the order of their names.</summary>
    private async Task<IReadOnlyList<WorkerSummary>> TrainAsync(string config, string modelFile, CancellationToken interrupted)
    {
        var summaries = new Dictionary<string, WorkerSummary>(StringComparer.Ordinal);
        await new LocalWorkers(settings.Names, name => settings.WorkerArguments(name, config, modelFile), Take).RunAsync(
            done: null, interrupted);
        return
        [
            .. settings.Names.Select(name =>
                summaries.GetValueOrDefault(name) ?? throw new WorkerFailedException($"{name} ended without a result.")),
        ];

        // With --json, a worker writes its result to standard output and its progress to standard error.
        bool Take(string worker, string line)
        {
            if (line.StartsWith('{'))
                summaries[worker] = JsonSerializer.Deserialize(line, ResultJson.Default.WorkerSummary)!;
            else if (line.StartsWith($"{worker}: ", StringComparison.Ordinal))
                display.Say(line);
            else
                return false;
            return true;
        }
    }
}
