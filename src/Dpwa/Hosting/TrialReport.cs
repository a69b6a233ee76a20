using System.Text.Json;
using System.Text.Json.Serialization;
using Dpwa.Storage;

namespace Dpwa.Hosting;

/// <summary>The measurements of a trial's worker, and the engine's plan for a run of all workers.</summary>
internal sealed record TrialReport
{
    private const string Entry = "report.json";

    /// <summary>The steps that the worker has taken, including its warm-up.</summary>
    public int StepsTaken { get; init; }

    /// <summary>The median duration of a step after the warm-up; null if the training has ended too early.</summary>
    public double? StepSeconds { get; init; }

    public int Workers { get; init; }

    /// <summary>The number of trained weights.</summary>
    public long Weights { get; init; }

    /// <summary>The size of all tensors that are exchanged.</summary>
    public long ModelBytes { get; init; }

    public required string Method { get; init; }

    /// <summary>A worker's upload in a step if no link limits it; null for a custom method.</summary>
    public double? BytesPerStep { get; init; }

    /// <inheritdoc cref="DpwaOptions.MaxUpload"/>
    public double? MaxUpload { get; init; }

    /// <summary>The steps of each of these equal workers; null if the length of the run is unknown.</summary>
    public double? StepsPerWorker { get; init; }

    /// <summary>Whether the program has loaded the checkpoint of a run, which then decides the accumulation.</summary>
    public bool Resumes { get; init; }

    /// <summary>Whether each worker has its own data set, of which the trial has seen only one.</summary>
    public bool HasOwnData { get; init; }

    /// <summary>The batches in a step of a worker; 0 if they are unknown.</summary>
    public int Accumulation { get; init; }

    /// <summary>The batches in a step of the program's recipe; 0 if they are unknown.</summary>
    public int RecipeAccumulation { get; init; }

    /// <summary>The steps of the recipe that pass while each worker takes one.</summary>
    public double RecipeStepsPerStep { get; init; }

    /// <summary>The kind of the optimizer; <see cref="OptimizerKind.None"/> if Dpwa does not adapt it.</summary>
    public OptimizerKind Optimizer { get; init; }

    /// <summary>The factor of the learning rate after its ramp.</summary>
    public double LrFactor { get; init; }

    /// <summary>The factor to which the slope can raise it; null if it does not follow the slope.</summary>
    public double? MaxLrFactor { get; init; }

    /// <summary>The factor that the user should set for a rate far below the best one; null if there is no need to.</summary>
    public double? CautiousLrFactor { get; init; }

    /// <summary>Returns the report in the folder of a trial; null if there is none yet.</summary>
    public static TrialReport? In(StateStore folder) => StoredJson.TryParse(folder.Read(Entry), TrialJson.Default.TrialReport);

    /// <exception cref="IOException">The folder cannot be written.</exception>
    public void Write(StateStore folder) => folder.Write(Entry, JsonSerializer.Serialize(this, TrialJson.Default.TrialReport));
}

[JsonSourceGenerationOptions(JsonSerializerDefaults.Web, GenerationMode = JsonSourceGenerationMode.Metadata)]
[JsonSerializable(typeof(TrialReport))]
internal sealed partial class TrialJson : JsonSerializerContext;
