namespace Dpwa.Simulation.Problems;

/// <summary>The problem that workers solve. All workers share one object, and results do not depend on the order of calls.</summary>
internal interface IProblem
{
    /// <summary>The number of parameters.</summary>
    int Dimension { get; }

    /// <summary>Initializes the model of a worker.</summary>
    void Start(int worker, Span<float> x);

    /// <summary>Runs a training step of a worker in place: <c>x ← x − η·g</c>.</summary>
    /// <returns>The worker's loss before the step.</returns>
    double Step(int worker, Span<float> x);

    /// <summary>Returns the loss of a model on all data.</summary>
    double Loss(ReadOnlySpan<double> x);
}
