using Dpwa.Training;

namespace Dpwa.Hosting;

/// <summary>What a program has done in a step, for <see cref="Worker.Step"/>.</summary>
/// <param name="Loss">The mean loss of the step, or NaN.</param>
/// <param name="Optimizer">The kind of optimizer for which the next scale is computed.</param>
/// <param name="Scaling">How far that optimizer is adapted.</param>
/// <param name="Slope">The slope of the loss; null if the program does not measure it.</param>
internal readonly record struct StepInput(double Loss, OptimizerKind Optimizer, ScalingMode Scaling, Slope? Slope)
{
    /// <summary>The drawn batches that the step has trained on, unless the loader has reported them to the queue itself.</summary>
    public int Consumed { get; init; }

    /// <summary>The samples of the step, if the program chooses them and the plan only counts them.</summary>
    public int Counted { get; init; }

    public long Tokens { get; init; }

    /// <inheritdoc cref="MainRole.HasTracker"/>
    public bool HasTracker { get; init; }
}

/// <summary>What the engine reports between two steps.</summary>
/// <remarks>
/// <see cref="Worker.Step"/> fills it. TorchSharp's <c>DpwaTraining</c> keeps the latest one, and the C interface copies it into
/// <c>dpwa_step_state</c> for Python. Values that a program may read at any time are in <see cref="TrainingView"/>.
/// </remarks>
internal readonly record struct StepReport
{
    /// <summary>The outcome of the exchange; null if no step had begun.</summary>
    public required UpdateResult? Update { get; init; }

    /// <summary>false once the run is complete or has been stopped.</summary>
    public required bool Continues { get; init; }

    /// <summary>The changes to the optimizer's settings for the next step.</summary>
    public required OptimizerScale Scale { get; init; }

    /// <inheritdoc cref="TrainingView.IsMain"/>
    public required bool IsMain { get; init; }

    /// <inheritdoc cref="MainRole.IsTemporary"/>
    public required bool StandsIn { get; init; }

    /// <inheritdoc cref="TrainingView.RelativeSize"/>
    public required double RelativeSize { get; init; }

    /// <summary>Whether a peer's schedules have arrived with a model; see <see cref="ProgramState.Take"/>.</summary>
    public required bool HasSchedules { get; init; }
}
