using Dpwa.Membership;

namespace Dpwa.FinalMerge;

/// <summary>The ways in which the workers' time can fail to add to the throughput.</summary>
internal enum Bottleneck
{
    /// <summary>A worker's steps are slower than those of the fastest one.</summary>
    SlowWorker,

    /// <summary>The steps have waited for exchanges and state transfers.</summary>
    Link,

    /// <summary>Samples were read more than once.</summary>
    Repeats,

    /// <summary>The workers have waited for each other after their last step, and for the final merge.</summary>
    End,

    /// <summary>A worker has come late, or has left early.</summary>
    Absence,

    /// <summary>The workers have each paused, as for evaluations.</summary>
    Pauses,
}

/// <summary>The main reason why the throughput is not higher.</summary>
/// <param name="Kind">The reason.</param>
/// <param name="Worker">The worker that it concerns most.</param>
/// <param name="Amount">For a slow worker, how many times slower it is. Otherwise, a share of the time or the samples, from 0 to 1.</param>
internal readonly record struct MainLoss(Bottleneck Kind, string Worker, double Amount);

/// <summary>Compares a run with its fastest worker, had that trained on all samples alone.</summary>
/// <param name="Ratio">The time that this worker would have needed, divided by the time of the training.</param>
/// <param name="Fastest">That worker.</param>
/// <param name="Loss">The main reason why the ratio is not higher.</param>
internal sealed record Throughput(double Ratio, WorkerEntry Fastest, MainLoss Loss)
{
    /// <summary>With fewer steps, a worker's speed is not known.</summary>
    private const int MinSteps = 5;

    /// <summary>Returns the throughput of a run; null if no worker has taken enough steps.</summary>
    /// <param name="trainers">The workers that have taken a step.</param>
    /// <param name="samplesRead">The samples in the final model, each counted once; 0 if the run has no plan and counts steps.</param>
    /// <param name="hasOwnData">Whether each has trained for epochs of its own data set.</param>
    /// <param name="startup">The age of the run at its first step.</param>
    /// <param name="training">The time from that step to the final model.</param>
    /// <param name="merge">The part of that time which the final merge has taken.</param>
    public static Throughput? Of(
        WorkerEntry[] trainers, long samplesRead, bool hasOwnData, TimeSpan startup, TimeSpan training, TimeSpan merge)
    {
        var run = new Measurement(trainers, samplesRead, hasOwnData, startup, training, merge);
        WorkerEntry? fastest = trainers.Where(run.HasSpeed).MinBy(run.SecondsAlone);
        if (fastest is null || training <= TimeSpan.Zero)
            return null;

        // The counts of a worker that has lost its history can be inconsistent, but N workers never do more than N times the work.
        double ratio = Math.Min(run.SecondsAlone(fastest) / training.TotalSeconds, trainers.Length);
        return new Throughput(ratio, fastest, run.LargestLoss(fastest));
    }

    private sealed class Measurement(
        WorkerEntry[] trainers, long samplesRead, bool hasOwnData, TimeSpan startup, TimeSpan training, TimeSpan merge)
    {
        private long AllWork => trainers.Sum(WorkOf);

        /// <summary>After a resume, the plan may include samples whose workers and times are no longer known.</summary>
        private long UsefulWork => samplesRead > 0 ? Math.Min(samplesRead, AllWork) : AllWork;

        public bool HasSpeed(WorkerEntry worker) => IsTimed(worker) && worker.Time.Steps >= MinSteps;

        public double SecondsAlone(WorkerEntry worker) => UsefulWork * SecondsPerSample(worker) + worker.Time.Pauses.TotalSeconds;

        /// <summary>Adds up the seconds that all workers have lost for each reason, and describes the largest sum.</summary>
        public MainLoss LargestLoss(WorkerEntry fastest)
        {
            // A straggler may have too few steps to count as the fastest worker, but enough to be named.
            double Slowness(WorkerEntry worker) => IsTimed(worker) ? SecondsPerSample(worker) / SecondsPerSample(fastest) : 1;
            double Repeated() => (double)(AllWork - UsefulWork) / AllWork;

            // A worker with its own data set repeats it until all others have read theirs.
            double RepeatsOf(WorkerEntry worker) => hasOwnData ? worker.Samples - worker.OwnSamples : WorkOf(worker) * Repeated();

            (Bottleneck Kind, Func<WorkerEntry, double> SecondsOf)[] losses =
            [
                (Bottleneck.SlowWorker, worker => Computing(worker) * (1 - 1 / Slowness(worker))),
                (Bottleneck.Link, worker => worker.Time.Exchanges.TotalSeconds),
                (Bottleneck.Repeats, worker => RepeatsOf(worker) * SecondsPerSample(fastest)),
                (Bottleneck.End, AtEnd),
                (Bottleneck.Absence, worker => OutsideLoop(worker) - AtEnd(worker)),
                (Bottleneck.Pauses, worker => worker.Time.Pauses.TotalSeconds),
            ];
            (Bottleneck kind, Func<WorkerEntry, double> secondsOf) = losses.MaxBy(loss => trainers.Sum(loss.SecondsOf));
            WorkerEntry worst = trainers.MaxBy(secondsOf)!;
            double amount = kind switch
            {
                Bottleneck.SlowWorker => Slowness(worst),
                Bottleneck.Repeats => Repeated(),
                _ => Math.Min(1, secondsOf(worst) / training.TotalSeconds),
            };
            return new MainLoss(kind, worst.Name, amount);
        }

        private static double Computing(WorkerEntry worker) => worker.Time.Computation.TotalSeconds;

        private bool IsTimed(WorkerEntry worker) => worker.Time.Steps > 0 && WorkOf(worker) > 0 && Computing(worker) > 0;

        private long WorkOf(WorkerEntry worker) => samplesRead > 0 ? worker.Samples : worker.Steps;

        private double SecondsPerSample(WorkerEntry worker)
        {
            double secondsPerStep = Computing(worker) / worker.Time.Steps;
            return secondsPerStep * worker.Steps / WorkOf(worker);
        }

        private double OutsideLoop(WorkerEntry worker) => Math.Max(0, (training - worker.Time.Total).TotalSeconds);

        /// <summary>Returns the seconds after a worker's last step. For one that has failed or restarted, most are an absence.</summary>
        private double AtEnd(WorkerEntry worker)
        {
            TimeSpan lateness = (worker.FirstStepAge ?? startup) - startup;
            double rest = Math.Max(0, OutsideLoop(worker) - lateness.TotalSeconds);
            bool hasStayed = worker.Resets <= 0 && (worker.IsLive || worker.Accepted != 0);
            return hasStayed ? rest : Math.Min(rest, merge.TotalSeconds);
        }
    }
}
