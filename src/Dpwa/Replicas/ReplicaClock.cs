using Dpwa.Model;
using Dpwa.Policies;
using Dpwa.Protocol;

namespace Dpwa.Replicas;

/// <summary>
/// The clock of a worker, with the rest of its model's version. These methods are the only ways in which it changes. The caller of each
/// holds the worker's gate.
/// </summary>
internal sealed class ReplicaClock(ulong incarnation)
{
    public ModelVersion Version { get; private set; }

    /// <summary>The number of steps that have started.</summary>
    public long Round { get; private set; }

    /// <summary>The peer from which this worker has taken its <see cref="Lineage.Number"/>; 0 if that is its own.</summary>
    public ulong NumberSource { get; private set; }

    /// <summary>Sets the lineage of a new worker.</summary>
    public void Begin(Lineage lineage) => Version = Version with { Lineage = lineage };

    /// <summary>Notes the weights that the training starts from.</summary>
    public void Begin(InitialWeights weights, bool isFirstWorker) =>
        Version = Version with { InitialWeights = weights, IsFromFirst = isFirstWorker };

    /// <summary>Continues from a checkpoint.</summary>
    public void Restore(WorkerState state) =>
        (Version, Round) = (new() { Clock = state.Clock, Work = (float)state.Work, Lineage = Version.Lineage }, state.Round);

    /// <summary>Goes back to the version before a final merge that begins again.</summary>
    public void Restore(in ModelVersion version) => Version = version;

    /// <summary>Counts a step, which each of so many workers takes in about the same time.</summary>
    public void Step(int workers) =>
        (Version, Round) = (Version with { Clock = Version.Clock + 1, Work = Version.Work + workers }, Round + 1);

    /// <summary>Counts weights that the program has loaded.</summary>
    public void Load() => Version = Version with { Loads = (byte)(Version.Loads + 1) };

    /// <summary>Moves the clock as an exchange has moved the model.</summary>
    /// <param name="plan">The plan of the exchange.</param>
    /// <param name="own">The version that the peer has got.</param>
    /// <param name="theirs">The peer's message.</param>
    public void Apply(in ExchangePlan plan, in ModelVersion own, in MessageHeader theirs)
    {
        ModelVersion now = Version, peer = theirs.Version;
        double a = plan.Factor;
        Version = plan.Action switch
        {
            _ when a == 1 && plan.Action != ExchangeAction.Mix => peer with { Lineage = Joined(peer.Lineage, theirs) },
            ExchangeAction.Donate => now with { Lineage = Joined(own.Lineage, theirs) },
            ExchangeAction.Average => now with
            {
                // Other exchanges may have lowered the clock since this one began.
                Clock = Math.Clamp(now.Clock + a * (peer.Clock - own.Clock), 0, double.MaxValue),
                Work = Math.Clamp(now.Work + (float)a * (peer.Work - own.Work), 0, float.MaxValue),
                Lineage = Joined(Later(own.Lineage, peer.Lineage), theirs),
                Loads = peer.IsLoadedAfter(now) ? peer.Loads : now.Loads,
            },
            ExchangeAction.Mix => now with
            {
                Clock = a * peer.Clock + (1 - a) * now.Clock,
                Work = (float)(a * peer.Work + (1 - a) * now.Work),
            },
            _ => now,
        };
    }

    /// <summary>Still counts the steps before the common initial weights arrived, because their batches have been read.</summary>
    public void KeepSteps(in ModelVersion before) => Version = Version with { Clock = Math.Max(Version.Clock, before.Clock) };

    /// <summary>
    /// Joins the lineage of a peer whose model was pulled. A push-sum has no lineages, because the sender would not know.
    /// </summary>
    public void Meet(in MessageHeader theirs) =>
        Version = Version with { Lineage = Joined(Later(Version.Lineage, theirs.Version.Lineage), theirs) };

    /// <summary>Founds the lineage that a peer founds when it has copied this worker's model.</summary>
    public void Found(in MessageHeader theirs) => Version = Version with { Lineage = Joined(Version.Lineage, theirs) };

    /// <summary>Joins the lineage of a peer without taking over its model.</summary>
    public void JoinLineage(in MessageHeader theirs) => Version = Version with { Lineage = Joined(theirs.Version.Lineage, theirs) };

    /// <summary>Continues from the model of a peer that was copied before the first step.</summary>
    public void JoinLate(in MessageHeader theirs) =>
        (Version, Round) = (theirs.Version with { Lineage = Joined(theirs.Version.Lineage, theirs) }, (long)theirs.Round);

    /// <summary>Returns to the number of a process that has ended no training.</summary>
    public void DropNumber() => Version = Version with { Lineage = Version.Lineage with { Number = 0 } };

    private static Lineage Later(Lineage one, Lineage other) => one.Origin >= other.Origin ? one : other;

    /// <summary>
    /// Returns the lineage of both workers after an exchange. Their first one founds it, with the same result on both sides.
    /// </summary>
    private Lineage Joined(Lineage source, in MessageHeader theirs)
    {
        ushort origin = source.IsNew ? (ushort)(((incarnation + theirs.Incarnation) * 0x9E3779B97F4A7C15 >> 48) | 1) : source.Origin;

        // Only a process that has just started takes a peer's number, whatever an exchange has been planned with.
        if (Version.Lineage != default || theirs.Lineage.Number == 0)
            return new(origin, Version.Lineage.Number);
        NumberSource = theirs.Sender;
        return new(origin, theirs.Lineage.Number);
    }
}
