using Dpwa.Simulation.Comparisons;
using Dpwa.Simulation.Machines;

namespace Dpwa.Simulation;

/// <summary>Trains your model with several methods in virtual time, and returns a learning curve for each.</summary>
/// <remarks>
/// All workers run on the calling thread, with the same exchange code as in real training. Every worker of every method starts from the
/// weights of the first trainer. If your trainers are deterministic, the same <see cref="TrainingSettings.Seed"/> gives the same curves.
/// </remarks>
/// <example>
/// <code>
/// var comparison = new MethodComparison { Workers = 4, Settings = new() { Network = new() { BytesPerSecond = 1e6 } } };
/// IReadOnlyList&lt;LearningCurve&gt; curves = comparison.Run(CreateTrainer, "sparse", "all-reduce", new(() =&gt; new MyMethod()));
/// File.WriteAllText("curves.csv", LearningCurve.ToCsv(curves));
/// </code>
/// </example>
public sealed record MethodComparison
{
    /// <summary>The number of workers, at least 1. The default is 4.</summary>
    public int Workers { get; init; } = 4;

    /// <summary>How long the workers train, in virtual time. The default is one minute.</summary>
    public TimeSpan Duration { get; init; } = TimeSpan.FromMinutes(1);

    /// <summary>The number of measurements after the one at the start, at equal intervals. The default is 20.</summary>
    public int Points { get; init; } = 20;

    /// <summary>The step time, the speeds, the network and the seed. Its options, if any, apply to all gossip methods.</summary>
    public TrainingSettings Settings { get; init; } = new();

    /// <summary>The periods in which workers do not run. At least one worker must run at any time. The default is none.</summary>
    public IReadOnlyList<WorkerOutage> Outages { get; init; } = [];

    /// <summary>Simulates each method in turn.</summary>
    /// <param name="createTrainer">
    /// Creates the model, the optimizer and the training step of a worker. It is called for each worker of each method, and again when a
    /// worker restarts.
    /// </param>
    /// <param name="methods">The methods.</param>
    /// <returns>The curve of each method, in their order.</returns>
    /// <exception cref="ArgumentException">A setting is out of range, or the trainers' models differ in their tensors.</exception>
    /// <exception cref="DpwaConfigurationException">The options are invalid, or do not fit a method.</exception>
    public IReadOnlyList<LearningCurve> Run(Func<SimulatedWorker, VirtualTrainer> createTrainer, params SimulatedMethod[] methods) =>
        Run(createTrainer, methods, CancellationToken.None);

    /// <inheritdoc cref="Run(Func{SimulatedWorker, VirtualTrainer}, SimulatedMethod[])"/>
    /// <exception cref="OperationCanceledException">The token was cancelled.</exception>
    public IReadOnlyList<LearningCurve> Run(
        Func<SimulatedWorker, VirtualTrainer> createTrainer, IEnumerable<SimulatedMethod> methods, CancellationToken ct)
    {
        ArgumentNullException.ThrowIfNull(createTrainer);
        ArgumentNullException.ThrowIfNull(methods);
        if (Problem() is { } problem)
            throw new ArgumentException(problem);

        VirtualModel? initial = null;
        return [.. methods.Select(method => new CurveRecorder(this, method, FromInitialWeights).Run(ct))];

        VirtualTrainer FromInitialWeights(SimulatedWorker worker)
        {
            VirtualTrainer trainer = createTrainer(worker);
            if (initial is null)
                Models.Copy(trainer.Parameters, initial = new(trainer.Parameters.Layout));
            else if (initial.Layout.FirstDifference(trainer.Parameters.Layout.Encode()) is { } difference)
                throw new ArgumentException($"The model of rank {worker.Rank} differs from the first one: {difference}.");
            else
                Models.Copy(initial, trainer.Parameters);
            return trainer;
        }
    }

    private string? Problem()
    {
        if (Workers < 1)
            return "The number of workers must be at least 1.";
        if (Duration <= TimeSpan.Zero || Settings.StepTime <= TimeSpan.Zero)
            return "The duration and the step time must be positive.";
        if (Points < 1)
            return "The number of points must be at least 1.";
        if (Settings.Network.MessageLoss is not (>= 0 and <= 1))
            return "The message loss must be from 0 to 1.";
        return WorkerOutage.ProblemOf(Outages, Workers, Duration);
    }
}
