using System.Net;

namespace Dpwa.Hosting;

/// <summary>What a worker knows about its run now. Reading it changes nothing.</summary>
internal sealed class TrainingView(WorkerRuntime runtime)
{
    private readonly WorkerParts _parts = runtime.Parts;

    public int Rank => _parts.Start.Shard.Rank;

    public int WorldSize => _parts.Start.Shard.WorldSize;

    /// <inheritdoc cref="DpwaConnection.Clock"/>
    public double Clock => _parts.Ledgers.Version.Clock;

    /// <summary>The progress of the run, from 0 to 1; null without a plan.</summary>
    public double? Progress => _parts.Loop.Progress.Fraction;

    /// <inheritdoc cref="Training.ProgressTracker.Metrics"/>
    public RunMetrics Metrics => _parts.Loop.Progress.Metrics;

    /// <inheritdoc cref="Training.LoopPlan.Steps"/>
    public long PlannedSteps => _parts.Loop.Plan.Steps;

    /// <inheritdoc cref="Training.LoopPlan.Epochs"/>
    public double PlannedEpochs => _parts.Loop.Plan.Epochs;

    /// <inheritdoc cref="Training.ProgressTracker.IsComplete"/>
    public bool IsComplete => _parts.Loop.Progress.IsComplete;

    /// <inheritdoc cref="DpwaConnection.IsEnding"/>
    public bool IsEnding => _parts.Watch.IsEnding;

    /// <inheritdoc cref="DpwaConnection.IsMain"/>
    public bool IsMain => _parts.Sessions.Role.IsMain;

    /// <inheritdoc cref="DpwaConnection.RelativeSize"/>
    public double RelativeSize => _parts.Heartbeats.View.RelativeSize;

    public IReadOnlyList<PeerStatus> Peers => runtime.Peers;

    /// <summary>The address on which the worker listens.</summary>
    public EndPoint EndPoint => runtime.EndPoints[0];

    /// <summary>The status, including the recent exchanges, as <c>dpwa status</c> shows it.</summary>
    public WorkerStatus Status => runtime.Status(after: 0);

    /// <summary>The size of a snapshot of the model if the snapshots are on the managed heap; otherwise, 0.</summary>
    public long ManagedModelBytes => _parts is { Endpoint.Memory: null, Model: { } model } ? model.Parts.Replica.Bytes : 0;
}
