namespace Dpwa.Reconciliation;

/// <summary>The occasion on which two models are compared.</summary>
internal enum Occasion
{
    /// <summary>A swap or a pull. One side decides, and sees both models as they are.</summary>
    Exchange,

    /// <summary>A packet of a one-way method. Each side decides for itself, and sees its peer's model with a delay.</summary>
    Packet,

    /// <summary>The saver judges a peer's last model. No training follows.</summary>
    FinalMerge,
}

/// <summary>How a method combines two models that have drifted apart.</summary>
internal enum MethodKind
{
    /// <summary>It averages whole models, which keeps the steps of both: AD-PSGD and GoSGD.</summary>
    Averaging,

    /// <summary>A custom one-way method that needs a common model. It is treated alike, but needs equal initial weights.</summary>
    CommonModel,

    /// <summary>It sends each update only once, so it never makes up for those that a peer has missed: sparse gossip.</summary>
    Sparse,

    /// <summary>It averages models that have met, however far one lags behind: the original's pull, and other custom methods.</summary>
    AnyLag,
}

/// <summary>Everything besides the two models that the <see cref="Reconciler"/> needs to know.</summary>
/// <param name="Options">The options of the worker.</param>
/// <param name="Method">The kind of its method.</param>
/// <param name="LiveWorkers">The number of live workers, including this one.</param>
/// <param name="StepTime">The duration of this worker's steps; zero if it is not known.</param>
internal readonly record struct Situation(DpwaOptions Options, MethodKind Method, int LiveWorkers, TimeSpan StepTime = default)
{
    public Occasion Occasion { get; init; }

    /// <summary>The longest round trip to a peer; zero if it is not known.</summary>
    public TimeSpan RoundTrip { get; init; }

    /// <summary>The steps that a worker takes while a whole model is transferred; 0 if that is not known.</summary>
    public double StepsPerTransfer { get; init; }

    /// <summary>Whether packets arrive, but have not shown the <see cref="StepsPerTransfer"/> yet.</summary>
    public bool IsMeasuringLink { get; init; }

    /// <summary>The number of this peer's packets that this worker has ignored in a row, because it has kept its own model.</summary>
    public int IgnoredPackets { get; init; }
}
