using System.CommandLine;

namespace Dpwa.Examples.CharGpt;

/// <summary>Defines the options. Errors are printed without a stack trace and set the exit code.</summary>
internal static class CommandLine
{
    private const int Failed = 1;
    private const int WrongUsage = 2;
    private const int Interrupted = 130;

    public static async Task<int> RunAsync(string[] args, Func<Settings, Display, Task> run)
    {
        Option<int> workers = new("--workers")
        {
            Description = "Number of worker processes to start on this machine",
            DefaultValueFactory = _ => 4,
        };
        Option<string> method = new("--method") { Description = "The gossip method", DefaultValueFactory = _ => "auto" };
        Option<int?> exchangeEvery = new("--exchange-every")
        {
            Description = "Exchange every N steps [default: depends on the method]",
        };
        Option<string?> name = new("--name")
        {
            Description = "Run as a single worker, with this name in the configuration [default: $DPWA_NAME]",
        };
        Option<string?> config = new("--config-file", "--config") { Description = "The configuration for --name [default: $DPWA_CONFIG]" };
        Option<string?> data = new("--data") { Description = "A text file [default: the documentation of this repository]" };
        Option<int> steps = new("--steps") { Description = "Training steps per worker", DefaultValueFactory = _ => 1000 };
        Option<int> batchSize = new("--batch-size") { Description = "Sequences per batch", DefaultValueFactory = _ => 16 };
        Option<int> context = new("--context") { Description = "Context length in characters", DefaultValueFactory = _ => 64 };
        Option<int> layers = new("--layers") { Description = "Number of transformer blocks", DefaultValueFactory = _ => 2 };
        Option<int> heads = new("--heads") { Description = "Attention heads per block", DefaultValueFactory = _ => 4 };
        Option<int> embed = new("--embed")
        {
            Description = "Embedding size, a multiple of the number of heads",
            DefaultValueFactory = _ => 64,
        };
        Option<double> rate = new("--lr") { Description = "Learning rate after the warm-up", DefaultValueFactory = _ => 5e-3 };
        Option<Schedule> schedule = new("--schedule")
        {
            Description = "Learning rate schedule after the warm-up",
            DefaultValueFactory = _ => Schedule.Cosine,
        };
        Option<int> warmUp = new("--warm-up") { Description = "Number of warm-up steps", DefaultValueFactory = _ => 50 };
        Option<int> seed = new("--seed")
        {
            Description = "Seed for the model, the batches and sampling; use the same in all workers",
            DefaultValueFactory = _ => 1,
        };
        Option<int> sample = new("--sample") { Description = "Generate N characters with the final model" };
        Option<string?> save = new("--save") { Description = "Write the model to this file" };
        Option<bool> json = new("--json") { Description = "Print the result as one line of JSON, and everything else to standard error" };
        method.AcceptOnlyFromAmong([.. GossipMethods.Names]);

        var root = new RootCommand(
            "Trains a small character-level GPT on several workers, and compares the result with that of a single worker.")
        {
            workers,
            method,
            exchangeEvery,
            name,
            config,
            data,
            steps,
            batchSize,
            context,
            layers,
            heads,
            embed,
            rate,
            schedule,
            warmUp,
            seed,
            sample,
            save,
            json,
        };
        root.SetAction(
            (parsed, _) =>
                GuardedAsync(async () =>
                {
                    string? configFile = parsed.GetValue(config) ?? FromEnvironment("DPWA_CONFIG"),
                        worker = parsed.GetValue(name) ?? FromEnvironment("DPWA_NAME");
                    if (configFile is null != worker is null)
                        throw new CharGptException(
                            "Pass both --name and --config (or set DPWA_NAME and DPWA_CONFIG) to run as one worker. Omit both to "
                                + "start all workers on this machine.");
                    if (configFile is not null
                        && new Option[] { workers, method, exchangeEvery }.FirstOrDefault(o => parsed.GetResult(o) is { Implicit: false })
                            is { } own)
                        throw new CharGptException(
                            $"{own.Name} cannot be combined with a configuration file. Set it in {configFile} instead.");
                    var settings = new Settings
                    {
                        Name = worker,
                        ConfigFile = configFile,
                        Workers = parsed.GetValue(workers),
                        Method = parsed.GetRequiredValue(method),
                        ExchangeEvery = parsed.GetValue(exchangeEvery),
                        Steps = parsed.GetValue(steps),
                        BatchSize = parsed.GetValue(batchSize),
                        Context = parsed.GetValue(context),
                        Layers = parsed.GetValue(layers),
                        Heads = parsed.GetValue(heads),
                        Embed = parsed.GetValue(embed),
                        LearningRate = parsed.GetValue(rate),
                        Schedule = parsed.GetValue(schedule),
                        WarmUp = parsed.GetValue(warmUp),
                        Data = parsed.GetValue(data),
                        Seed = parsed.GetValue(seed),
                        Sample = parsed.GetValue(sample),
                        Save = parsed.GetValue(save),
                    };
                    settings.Validate();
                    using var display = new Display(parsed.GetValue(json));
                    await run(settings, display);
                    return 0;
                }));

        ParseResult result = root.Parse(args);
        return result.Errors.Count == 0
            ? await result.InvokeAsync(new InvocationConfiguration { ProcessTerminationTimeout = null })
            : Fail(string.Join(Environment.NewLine, result.Errors.Select(e => e.Message)), WrongUsage);
    }

    private static async Task<int> GuardedAsync(Func<Task<int>> run)
    {
        try
        {
            return await run();
        }
        catch (OperationCanceledException)
        {
            return Fail("Stopped.", Interrupted);
        }
        catch (Exception e) when (e is CharGptException or DpwaException)
        {
            return Fail(e.Message, WrongUsage);
        }
        catch (Exception e) when (e is WorkerFailedException or ArithmeticException or IOException or UnauthorizedAccessException)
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
