using Dpwa.Simulation.Machines;

namespace Dpwa.Simulation.Problems;

/// <summary>The kinds of problems.</summary>
internal enum ProblemKind
{
    /// <summary>No training. Workers start from normal values with variance 1, and only exchanges bring them together.</summary>
    Consensus,

    /// <summary>A quadratic function with noisy gradients.</summary>
    Quadratic,

    /// <summary>Multinomial logistic regression, with a share of the data for each worker.</summary>
    Logistic,
}

/// <summary>The settings of a problem.</summary>
internal sealed record ProblemSettings
{
    /// <summary>The kind of problem. The default is consensus.</summary>
    public ProblemKind Kind { get; init; }

    /// <summary>
    /// The number of parameters. For logistic regression on synthetic data, it is the number of features. Null for the default: 1, or 16
    /// features.
    /// </summary>
    public int? Dimension { get; init; }

    /// <summary>The learning rate η. Null for the default: 0.1, or 0.5 for logistic regression.</summary>
    public double? LearningRate { get; init; }

    /// <summary>The standard deviation σ of the noise in each coordinate of a quadratic gradient. The default is 1.</summary>
    public double Noise { get; init; } = 1;

    /// <summary>
    /// The curvature c of the quadratic function, whose gradient is c·(x − optimum) + σ·noise. The default is 1; 0 is for noise only.
    /// </summary>
    public double Curvature { get; init; } = 1;

    /// <summary>The batch size of logistic regression. The default is 16.</summary>
    public int BatchSize { get; init; } = 16;

    /// <summary>The data for logistic regression; null for synthetic samples (<see cref="LabelledData.Synthetic"/>).</summary>
    public LabelledData? Data { get; init; }

    /// <summary>
    /// Whether the workers' data are non-IID. For logistic regression, each worker has only a few of the labels. For the quadratic
    /// function, each has its own optimum, with variance 1 around the common one.
    /// </summary>
    public bool NonIid { get; init; }

    /// <exception cref="SimulationException">There are fewer samples than workers.</exception>
    public IProblem Create(int workers, int seed) => Kind switch
    {
        ProblemKind.Consensus => new ConsensusProblem(workers, Dimension ?? 1, seed),
        ProblemKind.Quadratic => new QuadraticProblem(this, workers, seed),
        _ => new LogisticProblem(this, workers, seed),
    };

    /// <summary>Returns the number of parameters of a model, and of the values that <see cref="Create"/> generates as data.</summary>
    public (long Parameters, long Data) Sizes(int workers) =>
        Kind == ProblemKind.Logistic ? LogisticProblem.Sizes(this, workers) : (Dimension ?? 1, 0);
}
