namespace Dpwa.Simulation;

/// <summary>The machines and the configuration of simulated workers.</summary>
public sealed record TrainingSettings
{
    /// <summary>
    /// The configuration of all workers, such as <c>new() { Method = "ad-psgd" }</c>. If it lists no workers, one is
    /// added for each trainer. The default is null, which simulates synchronous training: after each step, all workers wait
    /// for the slowest one, and an all-reduce averages their models.
    /// </summary>
    /// <remarks>
    /// For SGD, with or without momentum, averaging the models after each step is equivalent to averaging gradients. With
    /// Adam, it is not, because each worker keeps its own moments.
    /// </remarks>
    public DpwaOptions? Options { get; init; }

    /// <summary>The mean duration of a training step in virtual time, without the exchange. The default is 100 ms.</summary>
    public TimeSpan StepTime { get; init; } = TimeSpan.FromMilliseconds(100);

    /// <summary>
    /// The relative variation of the step duration, at least 0 and less than 1. The default is 0.05, which means ±5 %.
    /// </summary>
    public double Jitter { get; init; } = 0.05;

    /// <summary>
    /// The relative speed of each worker, in rank order. A step takes <see cref="StepTime"/> divided by it. Workers that are not listed
    /// have the speed 1, so <c>[0.1]</c> makes rank 0 ten times slower than the others.
    /// </summary>
    public IReadOnlyList<double> Speeds { get; init; } = [];

    /// <summary>
    /// Whether the workers exchange their weights as on a GPU. They are then copied and processed in the background, so updates leave
    /// half a step later than on a CPU. The default is false.
    /// </summary>
    public bool Gpu { get; init; }

    /// <summary>The latency, bandwidth and failures of the network. The default is 1 ms per message and unlimited bandwidth.</summary>
    public VirtualNetworkSettings Network { get; init; } = new();

    /// <summary>
    /// The seed for step durations, peer selection and the network. It does not seed your trainers. The default is 1.
    /// </summary>
    public int Seed { get; init; } = 1;
}
