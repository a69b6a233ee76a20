namespace Dpwa.Model;

/// <summary>
/// Tells trainings apart, so that fresh weights are never averaged into a trained model. Workers of one training average,
/// however far their clocks are apart. When two trainings meet, for example because a worker has been restarted, the
/// worker that has trained less takes over the other's model, and belongs to that training from then on.
/// </summary>
/// <param name="Origin">The first exchange of the training; 0 if this worker has not exchanged yet.</param>
/// <param name="Number">
/// The number of trainings that the process had finished before. A program may train one model after another, such as the
/// folds of a cross-validation, and one worker begins the next model while another still trains the last one.
/// </param>
internal readonly record struct Lineage(ushort Origin, byte Number)
{
    /// <summary>The number of steps by which workers may differ at the start of a training.</summary>
    public const double FewSteps = 10;

    /// <summary>
    /// The number of steps by which a peer must be ahead of a checkpoint, so that its model is worth a copy before the first
    /// step. Without this limit, workers that resume together would all wait for copies.
    /// </summary>
    private const double ManySteps = 100;

    /// <summary>Returns the training that follows in the same process.</summary>
    public Lineage Following() => new(0, (byte)(Number % byte.MaxValue + 1));

    /// <summary>
    /// Returns true if the other worker trains an earlier or a later model, so that the two must not exchange. A process that
    /// has just started joins any training.
    /// </summary>
    public bool IsApartFrom(Lineage other) => Number != other.Number && this != default && other != default;

    /// <summary>Whether a worker should copy a peer's model before its first step.</summary>
    public static bool IsWorthCopy(double clock, double peerClock) => peerClock - clock >= Math.Clamp(clock, FewSteps, ManySteps);
}

/// <summary>How long a model has been trained, and in which training.</summary>
/// <param name="Lineage">The training.</param>
/// <param name="Clock">The worker's clock.</param>
/// <param name="Incarnation">The worker's incarnation.</param>
internal readonly record struct ModelVersion(Lineage Lineage, double Clock, ulong Incarnation)
{
    /// <summary>Whether the worker has not exchanged with any peer.</summary>
    public bool IsNew => Lineage.Origin == 0;

    /// <summary>
    /// Returns 1 if this worker should take over the peer's model, 0 if it should keep its own, and null if the two should
    /// average. Both workers of an exchange come to matching results.
    /// </summary>
    /// <param name="peer">The progress of the peer's model.</param>
    /// <param name="age">The number of steps by which the clocks may be outdated, because not every step publishes.</param>
    public double? FactorFor(ModelVersion peer, double age) =>
        (!IsNew && Lineage == peer.Lineage) || Math.Abs(peer.Clock - Clock) < Lineage.FewSteps + age ? null
        : peer.Clock > Clock ? 1
        : 0;

    /// <summary>Returns the training to which both workers belong after an exchange with this factor.</summary>
    public Lineage After(ModelVersion peer, double? factor)
    {
        // Whoever takes over a model can pass it on only if its training differs from the one that is left.
        ModelVersion source = factor switch
        {
            0 => this,
            1 => peer,
            _ => Lineage.Origin >= peer.Lineage.Origin ? this : peer,
        };
        return source.IsNew
            ? new(FirstExchange(Incarnation, peer.Incarnation), Math.Max(Lineage.Number, peer.Lineage.Number))
            : source.Lineage;
    }

    private static ushort FirstExchange(ulong one, ulong other) => (ushort)(((one + other) * 0x9E3779B97F4A7C15 >> 48) | 1);
}
