using System.CommandLine;
using Dpwa.Examples.Vision;
using Dpwa.Examples.Vision.Models;

namespace Dpwa.Examples.Cifar10;

/// <summary>Defines the options. Errors are printed without a stack trace and set the exit code.</summary>
internal static class CommandLine
{
    private const int Failed = 1;
    private const int WrongUsage = 2;

    public static int Run(string[] args, Func<Settings, Display, int> train)
    {
        Option<string?> name = new("--name") { Description = "This worker's name in the configuration [default: $DPWA_NAME]" };
        Option<string?> config = new("--config-file", "--config")
        {
            Description = "The configuration of the cluster; without one, the worker trains alone [default: $DPWA_CONFIG]",
        };
        Option<string> model = new("--model")
        {
            Description = $"One of {string.Join(", ", ModelCatalog.All.Select(m => m.Name))}",
            DefaultValueFactory = _ => "lenet",
        };
        Option<double?> rate = new("--lr") { Description = "Learning rate [default: depends on the model]" };
        Option<int> batchSize = new("--batch-size") { Description = "Images per batch", DefaultValueFactory = _ => 128 };
        Option<int> epochs = new("--epochs")
        {
            Description = "Number of epochs, including those before --resume",
            DefaultValueFactory = _ => 5,
        };
        Option<string?> data = new("--data")
        {
            Description = "A directory with CIFAR-10 (.bin) or MNIST (IDX) files [default: synthetic images]",
        };
        Option<int?> trainSize = new("--train-size", "--limit") { Description = "Use only the first N images, in total for all workers" };
        Option<bool> resume = new("--resume") { Description = "Continue from this worker's checkpoint, if there is one" };
        Option<int> seed = new("--seed")
        {
            Description = "Seed for the model, shuffling and augmentation; use the same in all workers",
            DefaultValueFactory = _ => 0,
        };
        Option<int?> threads = new("--threads") { Description = "Number of threads [default: $OMP_NUM_THREADS, or one per core]" };
        Option<string> checkpoints = new("--checkpoint-dir")
        {
            Description = "The directory for each worker's best model, <name>.best",
            DefaultValueFactory = _ => "checkpoints",
        };
        Option<string> device = new("--device") { Description = "cpu, cuda or cuda:<index>", DefaultValueFactory = _ => "cpu" };
        Option<bool> json = new("--json") { Description = "Print the summary as one line of JSON, and everything else to standard error" };
        Option<string?> trace = new("--trace") { Description = "Write a line for each batch to <name>.csv in this directory" };
        Option<int?> testEvery = new("--test-every") { Description = "With --trace, also test the model after every N batches" };
        Option<int> stepTime = new("--step-time") { Description = "Minimum milliseconds per step, to simulate a slower machine" };
        Option<int?> alternate = new("--alternate")
        {
            Description = "Alternate between N seconds with exchanges and N seconds without, to compare their speed",
        };

        var root = new RootCommand("Trains an image classifier on one or more workers.")
        {
            name,
            config,
            model,
            rate,
            batchSize,
            epochs,
            data,
            trainSize,
            resume,
            seed,
            threads,
            checkpoints,
            device,
            json,
            trace,
            testEvery,
            stepTime,
            alternate,
        };
        root.SetAction(parsed =>
            Guarded(() =>
            {
                string? configFile = parsed.GetValue(config) ?? FromEnvironment("DPWA_CONFIG"),
                    worker = parsed.GetValue(name) ?? FromEnvironment("DPWA_NAME");
                if (configFile is not null && worker is null)
                    throw new VisionException("--config requires a worker name. Pass --name or set DPWA_NAME.");
                ModelInfo chosen = ModelCatalog.Find(parsed.GetRequiredValue(model));
                var settings = new Settings
                {
                    Name = worker ?? "worker",
                    ConfigFile = configFile,
                    Model = chosen.Name,
                    LearningRate = parsed.GetValue(rate) ?? chosen.LearningRate,
                    BatchSize = parsed.GetValue(batchSize),
                    Epochs = parsed.GetValue(epochs),
                    Data = parsed.GetValue(data),
                    TrainSize = parsed.GetValue(trainSize),
                    Resume = parsed.GetValue(resume),
                    Seed = parsed.GetValue(seed),
                    Threads = parsed.GetValue(threads),
                    CheckpointDirectory = parsed.GetRequiredValue(checkpoints),
                    Device = parsed.GetRequiredValue(device),
                    TraceDirectory = parsed.GetValue(trace),
                    TestEvery = parsed.GetValue(testEvery),
                    StepTime = TimeSpan.FromMilliseconds(parsed.GetValue(stepTime)),
                    Alternate = parsed.GetValue(alternate),
                };
                settings.Validate();
                using var display = new Display(settings.Name, parsed.GetValue(json));
                return train(settings, display);
            }));

        ParseResult result = root.Parse(args);
        return result.Errors.Count == 0
            ? result.Invoke()
            : Fail(string.Join(Environment.NewLine, result.Errors.Select(e => e.Message)), WrongUsage);
    }

    private static int Guarded(Func<int> run)
    {
        try
        {
            return run();
        }
        catch (Exception e) when (e is VisionException || (e is DpwaException and not DpwaCheckpointException { IsTransient: true }))
        {
            return Fail(e.Message, WrongUsage);
        }
        catch (Exception e) when (e is ArithmeticException or DpwaException or IOException or UnauthorizedAccessException)
        {
            return Fail(e.Message, Failed);
        }
    }

    private static int Fail(string message, int code)
    {
        Console.Error.WriteLine(message);
        return code;
    }

    private static string? FromEnvironment(string variable) =>
        Environment.GetEnvironmentVariable(variable) is { Length: > 0 } value ? value : null;
}
