using System.Text.Json;
using System.Text.Json.Serialization;
using Dpwa.Storage;

namespace Dpwa.Hosting;

/// <summary>The evaluations of a run, of which the trial has timed one.</summary>
/// <param name="Count">Their number.</param>
/// <param name="Seconds">The duration of one.</param>
internal sealed record TrialEvaluations(int Count, double Seconds);

/// <summary>The measurements of a trial's worker, and the engine's plan for a run of all workers.</summary>
/// <remarks>An <i>update</i> is a step of a worker's optimizer. With a divided accumulation, a program's step has several.</remarks>
internal sealed record TrialReport
{
    private const string Entry = "report.json";

    /// <summary>The updates that the worker has made, including its warm-up.</summary>
    public int UpdatesMade { get; init; }

    /// <summary>The usual duration of an update after the warm-up; null if the training has ended too early.</summary>
    public double? UpdateSeconds { get; init; }

    /// <summary>The time of the trial's updates and evaluations if the first updates had been as fast as the others.</summary>
    public double TrainingSeconds { get; init; }

    /// <summary>The rest of the trial's time. The launcher adds it.</summary>
    public double StartUpSeconds { get; init; }

    /// <summary>null unless a framework has told their number.</summary>
    public TrialEvaluations? Evaluations { get; init; }

    public int Workers { get; init; }

    /// <summary>The number of trained weights.</summary>
    public long Weights { get; init; }

    /// <summary>The size of all tensors that are exchanged.</summary>
    public long ModelBytes { get; init; }

    public required string Method { get; init; }

    /// <summary>The size of a worker's messages in an update if no link limits it; null for a custom method.</summary>
    public double? BytesPerUpdate { get; init; }

    /// <inheritdoc cref="DpwaOptions.MaxUpload"/>
    public double? MaxUpload { get; init; }

    /// <summary>The steps that the program counts; null if the length of the run is unknown.</summary>
    public double? Steps { get; init; }

    /// <summary>The updates of each of these equal workers; null if the length of the run is unknown.</summary>
    public double? UpdatesPerWorker { get; init; }

    /// <summary>Whether the program has loaded the checkpoint of a run, which then decides the accumulation.</summary>
    public bool Resumes { get; init; }

    /// <summary>Whether each worker has its own data set, of which the trial has seen only one.</summary>
    public bool HasOwnData { get; init; }

    /// <summary>The batches in an update; 0 if they are unknown.</summary>
    public int Accumulation { get; init; }

    /// <summary>The batches in a step of the program's recipe; 0 if they are unknown.</summary>
    public int RecipeAccumulation { get; init; }

    /// <summary>The steps of the recipe that pass while each worker makes one update.</summary>
    public double RecipeStepsPerUpdate { get; init; }

    /// <summary>The kind of the optimizer; <see cref="OptimizerKind.None"/> if Dpwa does not adapt it.</summary>
    public OptimizerKind Optimizer { get; init; }

    /// <summary>The factor of the learning rate after its ramp.</summary>
    public double LrFactor { get; init; }

    /// <summary>The factor to which the slope can raise it; null if it does not follow the slope.</summary>
    public double? MaxLrFactor { get; init; }

    /// <summary>The factor that the user should set for a rate far below the best one; null if there is no need to.</summary>
    public double? CautiousLrFactor { get; init; }

    /// <summary>A worker's share of the program's steps.</summary>
    [JsonIgnore]
    public double? StepsPerWorker => UpdatesPerWorker is { } updates ? Math.Ceiling(updates / UpdatesPerStep) : null;

    /// <summary>The duration of a step of the program on one machine.</summary>
    [JsonIgnore]
    public double? StepSeconds => UpdateSeconds * UpdatesPerStep;

    private double UpdatesPerStep => Accumulation > 0 ? (double)RecipeAccumulation / Accumulation : 1;

    /// <summary>Returns the report in the folder of a trial; null if there is none yet.</summary>
    /// <param name="folder">The folder.</param>
    /// <param name="elapsed">The time since the program was started.</param>
    public static TrialReport? In(StateStore folder, TimeSpan elapsed)
    {
        if (StoredJson.TryParse(folder.Read(Entry), TrialJson.Default.TrialReport) is not { } report)
            return null;
        return report with { StartUpSeconds = Math.Max(0, elapsed.TotalSeconds - report.TrainingSeconds) };
    }

    /// <exception cref="IOException">The folder cannot be written.</exception>
    public void Write(StateStore folder) => folder.Write(Entry, JsonSerializer.Serialize(this, TrialJson.Default.TrialReport));
}

[JsonSourceGenerationOptions(JsonSerializerDefaults.Web, GenerationMode = JsonSourceGenerationMode.Metadata)]
[JsonSerializable(typeof(TrialReport))]
internal sealed partial class TrialJson : JsonSerializerContext;
