namespace Dpwa.Tests.Support;

/// <summary>One worker of a <see cref="Fleet{TWorker}"/>. A subclass has the model, and implements <see cref="IParameterSet"/>.</summary>
internal abstract class FleetWorker(int index)
{
    public int Index { get; } = index;

    /// <summary>The newest connection; null before the first.</summary>
    public DpwaConnection Dpwa { get; set; } = null!;

    public RecordingLogs Logs { get; } = new();

    /// <summary>The results of all steps so far.</summary>
    public List<UpdateResult> Results { get; } = [];

    /// <summary>Whether steps are left that the fleet has started. Clear it to end them early.</summary>
    public bool IsTraining { get; set; }

    /// <summary>How many times longer than usual a step takes.</summary>
    public double Slowdown { get; set; } = 1;

    public double ReportedLoss { get; set; } = 1;

    public WorkerDecisions Decisions => Dpwa.Status.Decisions;

    /// <summary>Changes the weights, as a batch does.</summary>
    public abstract void Learn();
}
