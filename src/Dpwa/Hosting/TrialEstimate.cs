using Dpwa.FinalMerge;
using Dpwa.Methods.OneWay;
using Dpwa.Relays.Store;
using Dpwa.Transport.Streams;

namespace Dpwa.Hosting;

/// <summary>Specifies how the machines of a planned run connect.</summary>
internal enum PlannedRoute
{
    /// <summary>They are behind NAT. A relay forwards their messages, and keeps the model.</summary>
    ThroughRelay,

    /// <summary>They reach each other, and also send their messages to a relay that keeps the model.</summary>
    DirectWithRelay,

    /// <summary>Only the machine that has invited the others accepts connections, and it forwards their messages.</summary>
    ThroughFirstMachine,

    Direct,
}

/// <summary>The seconds that the parts of a run take.</summary>
/// <param name="StartUp">From the command to the first step, plus the time by which the first steps are slower than later ones.</param>
/// <param name="FirstCopy">The upload of the first model to a relay. The machines train meanwhile.</param>
/// <param name="Training">All steps.</param>
/// <param name="Evaluations">All evaluations, of which each machine has as many as one alone; 0 if they are unknown.</param>
/// <param name="End">The final merge, and the upload of its result to a relay.</param>
internal sealed record RunTimes(double StartUp, double FirstCopy, double Training, double Evaluations, double End)
{
    public double Total => StartUp + Math.Max(FirstCopy, Training + Evaluations) + End;
}

/// <summary>The bytes that a run uploads.</summary>
/// <param name="Machines">The bytes from all machines together.</param>
/// <param name="Relay">The bytes from the relay.</param>
internal sealed record RunTraffic(double Machines, double Relay)
{
    public double Total => Machines + Relay;
}

/// <summary>Predicts a run on equal machines from a trial that has measured its steps.</summary>
/// <remarks>The machines start together and with the same weights, so none has to copy the model of another.</remarks>
internal sealed class TrialEstimate(TrialReport trial, PlannedRoute route)
{
    /// <summary>The upload of a machine in Mbit/s, unless the run has a limit. A slower one would understate the traffic.</summary>
    public const double UsualUpload = 1000;

    private const double BytesPerMegabit = 1e6 / 8;

    /// <summary>The memory for queued updates and for the residuals of the final merge, as benchmarks/memory.py measures it.</summary>
    private const double UpdateBytesPerWeight = 1.5;

    /// <summary>The memory of the engine's threads and buffers, whatever the model.</summary>
    private const double EngineBytes = 45e6;

    /// <summary>The time in which the workers agree on the end, and shut down.</summary>
    private const double SecondsToEnd = 3;

    // Heartbeats, acknowledgments and the headers of TCP and TLS for each peer, as benchmarks/spot/estimate.py measures them.
    private const double OverheadPerSecond = 2000;
    private const double OverheadPerUpdate = 400;

    public TrialReport Trial => trial;

    public PlannedRoute Route => route;

    public bool HasRelay => route is PlannedRoute.ThroughRelay or PlannedRoute.DirectWithRelay;

    public bool IsSparse => trial.Method == GossipMethods.Sparse;

    /// <summary>The upload of a machine in Mbit/s.</summary>
    public double Megabits => trial.MaxUpload ?? UsualUpload;

    /// <summary>The additional host memory of a worker at its peak, mostly its anchor; null unless the method is sparse gossip.</summary>
    public double? HostBytes => IsSparse ? trial.ModelBytes + UpdateBytesPerWeight * trial.Weights + EngineBytes : null;

    /// <summary>T at the run's upload, of which a machine that forwards has less; see <see cref="LinkAdvice.TransferTime"/>.</summary>
    public double TransferTime
    {
        get
        {
            double rate = route == PlannedRoute.ThroughFirstMachine ? LinkRate / Peers : LinkRate;
            return LinkAdvice.TransferTime(trial.Weights, bytesPerStep: rate * UpdateSeconds);
        }
    }

    /// <summary>The times of one machine that trains on the same samples; null if the length of the run is unknown.</summary>
    public RunTimes? TimesAlone => Times is { } all ? all with { FirstCopy = 0, Training = Workers * all.Training, End = 0 } : null;

    /// <summary>The times of the run; null if its length is unknown.</summary>
    public RunTimes? Times => trial.UpdatesPerWorker is { } updates
        ? new RunTimes(trial.StartUpSeconds, FirstCopySeconds, updates * UpdateSeconds, EvaluationSeconds, EndSeconds)
        : null;

    /// <summary>The method's messages in one second of the training; null for a custom method.</summary>
    /// <remarks>A worker sends what its method wants, or else what the link of the busiest machine carries.</remarks>
    public RunTraffic? MessagesPerSecond
    {
        get
        {
            if (trial.BytesPerUpdate is not { } bytes)
                return null;
            (double busiest, double machines, double relay) = CopiesOfMessages;
            double usableRate = IsSparse ? SendingRate.UsualUtilization * LinkRate : LinkRate;
            double rate = Math.Min(bytes / UpdateSeconds, usableRate / busiest);
            return new RunTraffic(machines * rate, relay * rate);
        }
    }

    /// <summary>The whole upload in one second of the training; null for a custom method.</summary>
    public RunTraffic? TrafficPerSecond
    {
        get
        {
            if (MessagesPerSecond is not { } messages)
                return null;
            double overhead = Workers * Peers * (OverheadPerSecond + OverheadPerUpdate / UpdateSeconds);
            return new RunTraffic(messages.Machines + overhead, messages.Relay + ForwardedOf(overhead));
        }
    }

    /// <summary>The upload of the whole run; null if its length or its method is unknown.</summary>
    public RunTraffic? Traffic
    {
        get
        {
            if (TrafficPerSecond is not { } rate || Times is not { } times)
                return null;
            double toSaver = Peers * ContributionBytes;
            double toRelay = HasRelay ? RelayCopies(times) * trial.ModelBytes : 0;
            return new RunTraffic(rate.Machines * times.Training + toSaver + toRelay, rate.Relay * times.Training + ForwardedOf(toSaver));
        }
    }

    private int Workers => trial.Workers;

    private int Peers => Workers - 1;

    private double UpdateSeconds => trial.UpdateSeconds!.Value;

    private double EvaluationSeconds => trial.Evaluations is { } evaluations ? evaluations.Count * evaluations.Seconds : 0;

    /// <summary>The bytes per second that a machine can upload.</summary>
    private double LinkRate => Megabits * BytesPerMegabit;

    private double SecondsPerModel => trial.ModelBytes / LinkRate;

    /// <summary>The bytes that a worker sends to the saver in the final merge.</summary>
    private double ContributionBytes => IsSparse ? BlockCodec.ResidualBytesPerWeight * trial.Weights : trial.ModelBytes;

    private double FirstCopySeconds => HasRelay ? SecondsPerModel / (1 - CopyPriority.Floor) : 0;

    private double EndSeconds => SecondsToEnd + ContributionBytes / LinkRate + (HasRelay ? SecondsPerModel : 0);

    /// <summary>How often the messages of one worker's size leave the busiest machine, all machines, and the relay.</summary>
    private (double Busiest, double Machines, double Relay) CopiesOfMessages => (route, IsSparse) switch
    {
        // Sparse gossip sends each message to all peers, and whoever forwards it makes the copies.
        (PlannedRoute.ThroughRelay, true) => (1, Workers, Workers * Peers),
        (PlannedRoute.DirectWithRelay, true) => (Workers, Workers * Workers, 0),
        (PlannedRoute.ThroughFirstMachine, true) => (Peers * Peers, Workers * Peers, 0),
        (PlannedRoute.Direct, true) => (Peers, Workers * Peers, 0),

        // The other methods send each message to one peer. The first machine passes on those that are not for itself.
        (PlannedRoute.ThroughRelay, false) => (1, Workers, Workers),
        (PlannedRoute.ThroughFirstMachine, false) => (Peers, 2 * Peers, 0),
        _ => (1, Workers, 0),
    };

    /// <summary>Returns the upload in Mbit/s at which the weights take so many updates to send.</summary>
    public double MegabitsFor(double transferTime) => TransferTime * Megabits / transferTime;

    private double ForwardedOf(double bytes) => route == PlannedRoute.ThroughRelay ? bytes : 0;

    /// <summary>A relay takes the first and the final model. Without sparse gossip, it also refreshes its copy in between.</summary>
    private double RelayCopies(RunTimes times)
    {
        TimeSpan pause = RefreshSchedule.PauseAfter(TimeSpan.FromSeconds(SecondsPerModel), RefreshSchedule.DefaultMinPause);
        return 2 + (IsSparse ? 0 : Math.Floor(times.Training / pause.TotalSeconds));
    }
}
