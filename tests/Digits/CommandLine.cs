using System.CommandLine;
using System.Text.Json;

namespace Dpwa.Tests.Digits;

/// <summary>The values of the command line.</summary>
internal sealed record Settings(
    string? Data,
    bool NonIid,
    int Steps,
    int BatchSize,
    double LearningRate,
    TimeSpan Pause,
    int Seed,
    string? Save,
    int TestEvery,
    bool Json)
{
    /// <summary>
    /// Returns the learning rate of a step, counted from 0. It follows a cosine decay to 0, so that a straggler
    /// does not drift away from the others after they have finished.
    /// </summary>
    public float RateAt(long step) => (float)(LearningRate * 0.5 * (1 + Math.Cos(Math.PI * step / Steps)));
}

/// <summary>Defines the options. Errors are printed without a stack trace and set the exit code.</summary>
internal static class CommandLine
{
    private const int Failed = 1;
    private const int WrongUsage = 2;

    public static int Run(string[] args, Func<Settings, WorkerResult> train)
    {
        Option<string?> data = new("--data")
        {
            Description = "A CSV file with one image per line: 64 pixels from 0 to 16, then the label [default: synthetic images]",
        };
        Option<bool> nonIid = new("--non-iid") { Description = "Give each worker images of only a few digits" };
        Option<int> steps = new("--steps") { Description = "Number of training steps", DefaultValueFactory = _ => 2000 };
        Option<int> batchSize = new("--batch-size") { Description = "Images per batch", DefaultValueFactory = _ => 16 };
        Option<double> rate = new("--lr") { Description = "Initial learning rate; it decays to 0", DefaultValueFactory = _ => 0.1 };
        Option<int> pause = new("--pause")
        {
            Description = "Milliseconds to wait in each step, to simulate a larger model",
            DefaultValueFactory = _ => 2,
        };
        Option<int> seed = new("--seed")
        {
            Description = "Seed for the model, the shards and the batches; use the same in all workers",
            DefaultValueFactory = _ => 1,
        };
        Option<string?> save = new("--save") { Description = "Write the parameters to this file, one number per line" };
        Option<int> testEvery = new("--test-every")
        {
            Description = "Print loss and accuracy on the test images after every N batches; 0: only at the end",
        };
        Option<bool> json = new("--json") { Description = "Print each result as one line of JSON" };
        AtLeast(1, steps, batchSize);
        AtLeast(0, pause, seed, testEvery);
        rate.Validators.Add(result =>
        {
            if (result.GetValueOrDefault<double>() is not (> 0 and < double.PositiveInfinity))
                result.AddError("--lr must be above 0.");
        });

        var root = new RootCommand("Trains a small network on handwritten digits, on one or more workers.")
        {
            data,
            nonIid,
            steps,
            batchSize,
            rate,
            pause,
            seed,
            save,
            testEvery,
            json,
        };
        root.SetAction(parsed =>
        {
            bool asJson = parsed.GetValue(json);
            Print(
                train(
                    new Settings(
                        parsed.GetValue(data),
                        parsed.GetValue(nonIid),
                        parsed.GetValue(steps),
                        parsed.GetValue(batchSize),
                        parsed.GetValue(rate),
                        TimeSpan.FromMilliseconds(parsed.GetValue(pause)),
                        parsed.GetValue(seed),
                        parsed.GetValue(save),
                        parsed.GetValue(testEvery),
                        asJson)),
                asJson);
        });

        ParseResult arguments = root.Parse(args);
        if (arguments.Errors.Count > 0)
            return Fail(string.Join(Environment.NewLine, arguments.Errors.Select(e => e.Message)), WrongUsage);
        try
        {
            return arguments.Invoke(new InvocationConfiguration { EnableDefaultExceptionHandler = false });
        }
        catch (Exception e) when (e is DigitsException or DpwaException)
        {
            return Fail(e.Message, WrongUsage);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return Fail(e.Message, Failed);
        }
    }

    /// <summary>Prints a result as text, or as one line of JSON.</summary>
    public static void Print<T>(T result, bool json)
        where T : notnull => Console.WriteLine(json ? JsonSerializer.Serialize(result, typeof(T), ResultJson.Default) : result.ToString());

    private static void AtLeast(int least, params ReadOnlySpan<Option<int>> options)
    {
        foreach (Option<int> option in options)
        {
            option.Validators.Add(result =>
            {
                if (result.Tokens.Count == 1 && int.TryParse(result.Tokens[0].Value, out int value) && value < least)
                    result.AddError($"{option.Name} must be at least {least}.");
            });
        }
    }

    private static int Fail(string message, int code)
    {
        Console.Error.WriteLine(message);
        return code;
    }
}
