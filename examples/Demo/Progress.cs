using System.Text.Json;
using System.Text.Json.Serialization;

namespace Dpwa.Examples.Demo;

/// <summary>
/// The progress of a worker. The worker's process writes it as lines of JSON, and the demo shows it in a table.
/// </summary>
internal sealed record Progress
{
    private const string Mark = "progress ";

    public required string Worker { get; init; }

    public required int Steps { get; init; }

    public int Step { get; init; }

    public double Loss { get; init; }

    public double Clock { get; init; }

    public string? Peer { get; init; }

    public double Factor { get; init; }

    public int Exchanges { get; init; }

    public int Failed { get; init; }

    public double? Accuracy { get; init; }

    public double[]? ByClass { get; init; }

    public bool Finished { get; init; }

    public Progress After(double loss, UpdateResult exchange, double clock) => exchange switch
    {
        { Outcome: UpdateOutcome.Averaged } r => this with
        {
            Loss = Smooth(loss),
            Clock = clock,
            Peer = r.Peer,
            Factor = r.Factor,
            Exchanges = Exchanges + 1,
        },
        { } r => this with { Loss = Smooth(loss), Clock = clock, Failed = Failed + (r.HasFailed ? 1 : 0) },
    };

    public void Write()
    {
        Console.Out.WriteLine(Mark + JsonSerializer.Serialize(this, ProgressJson.Default.Progress));
        Console.Out.Flush();
    }

    public static Progress? Read(string line) =>
        line.StartsWith(Mark, StringComparison.Ordinal)
            ? JsonSerializer.Deserialize(line.AsSpan(Mark.Length), ProgressJson.Default.Progress)
            : null;

    private double Smooth(double loss) => Step == 0 ? loss : 0.9 * Loss + 0.1 * loss;
}

[JsonSerializable(typeof(Progress))]
internal sealed partial class ProgressJson : JsonSerializerContext;
