using System.Globalization;

namespace Dpwa.Examples.Demo;

/// <summary>The options of the demo.</summary>
internal sealed record DemoOptions
{
    public const string Help =
        """
        Trains a LeNet on four workers, first with gossip averaging and then without, and compares the accuracies.

          --steps N   Training steps per worker in each of the two runs [default: 800]
          --json      Print only the result, as one JSON object
          --help      Show this help
        """;

    public int Steps { get; init; } = 800;

    public bool Json { get; init; }

    public bool ShowHelp { get; init; }

    /// <summary>The name of the worker; null in the process that starts the workers.</summary>
    public string? Worker { get; init; }

    public static DemoOptions Parse(string[] args)
    {
        var options = new DemoOptions();
        for (int i = 0; i < args.Length; i++)
        {
            options = args[i] switch
            {
                "--json" => options with { Json = true },
                "--help" or "-h" or "-?" => options with { ShowHelp = true },
                "--steps" when int.TryParse(Value(ref i), CultureInfo.InvariantCulture, out int steps) && steps > 0 => options with
                {
                    Steps = steps,
                },
                "--steps" => throw new ArgumentException($"--steps must be a positive integer, but got '{args[i]}'."),
                "--worker" => options with { Worker = Value(ref i) },
                string other => throw new ArgumentException(
                    $"Unknown option '{other}'.{Environment.NewLine}{Environment.NewLine}{Help}"),
            };
        }

        return options;

        string Value(ref int i) => ++i < args.Length ? args[i] : throw new ArgumentException($"{args[i - 1]} needs a value.");
    }
}
