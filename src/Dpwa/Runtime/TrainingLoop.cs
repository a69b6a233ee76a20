using Dpwa.Algorithms;
using Dpwa.Data;
using Dpwa.Monitoring;
using Dpwa.Peers;

namespace Dpwa.Runtime;

/// <summary>Lets the common clock drive a training loop: it decides which batch comes next, and when the loop ends.</summary>
internal sealed class TrainingLoop(Worker worker)
{
    /// <summary>The number of batches without a step that no gradient accumulation explains.</summary>
    private const int MaxWithoutStep = 1000;

    /// <summary>The rounding error of a clock that has been averaged.</summary>
    private const double Tolerance = 1e-6;

    private long _round = -1;
    private int _withoutStep;

    /// <summary>The round in which a loop has last reached its goal.</summary>
    private long? _doneInRound;

    /// <summary>Whether the last loop has reached its goal, and no step has followed.</summary>
    public bool IsDone => _doneInRound == worker.Round;

    /// <summary>Returns true if another step fits before the clock reaches a goal, and nobody has ended the training.</summary>
    /// <exception cref="InvalidOperationException">The loop makes no steps, so it would never end.</exception>
    public bool Continues(long goal)
    {
        lock (worker.Gate)
        {
            if (worker.End.IsAnnounced || !Fits(goal))
            {
                _doneInRound = worker.Round;
                return false;
            }
        }

        (_withoutStep, _round, _doneInRound) = (worker.Round == _round ? _withoutStep + 1 : 0, worker.Round, null);
        return _withoutStep < MaxWithoutStep ? true : throw new InvalidOperationException(
            $"The loop has had {MaxWithoutStep} batches without a step, so it would never end. Call UpdateSend and UpdateWait (in "
                + "Python: step) for each step of the optimizer.");
    }

    /// <summary>Returns the clock before each step, rounded down, until it reaches a goal.</summary>
    public IEnumerable<long> Steps(long goal)
    {
        if (IsDone && !Fits(goal))
            worker.Log.Visible.Once("empty loop")?.LoopIsEmpty(goal);
        while (Continues(goal))
            yield return (long)(worker.Version.Clock + Tolerance);
    }

    /// <summary>Returns the samples of each step; see <see cref="DpwaConnection.Batches"/>.</summary>
    public IEnumerable<int[]> Batches(int samples, int batchSize, int? epochs, long? steps, long seed)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(samples, 1);
        ArgumentOutOfRangeException.ThrowIfLessThan(batchSize, 1);
        if (epochs is null == steps is null || epochs < 0 || steps < 0)
            throw new ArgumentException("Pass either the number of epochs or the number of steps, from 0.", nameof(epochs));
        int batches = (samples - 1) / batchSize + 1;
        long stepsPerEpoch = (batches - 1) / worker.Shard.Workers + 1;
        return Read();

        IEnumerable<int[]> Read()
        {
            int epoch = -1;
            int[] deck = [];
            IEnumerator<int>? order = null;
            foreach (long clock in Steps(steps ?? epochs!.Value * stepsPerEpoch))
            {
                // Peers may pull the clock back, but not into an epoch that this worker has left.
                if (order is null || !Fits((epoch + 1) * stepsPerEpoch))
                {
                    epoch = Math.Max(epoch + 1, (int)(clock / stepsPerEpoch));
                    deck = ShardedSampler.Deck(worker.Shard, samples, seed, epoch);
                    order = Epoch(batches).Skip(order is null ? (int)(clock % stepsPerEpoch) : 0).GetEnumerator();
                }

                order.MoveNext();
                int first = order.Current * batchSize;
                yield return deck[first..(first + Math.Min(batchSize, samples - first))];
            }
        }
    }

    /// <summary>Returns the batches that slower workers are likely to leave; see <see cref="Leftovers.Order"/>.</summary>
    public IEnumerable<int> LeftoversOf(int batches) => Leftovers.Order(batches, worker.Shard.Worker, Speeds());

    /// <summary>Returns this worker's share of an epoch, and then what others leave, without an end.</summary>
    private IEnumerable<int> Epoch(int batches)
    {
        (int self, int workers) = (worker.Shard.Worker, worker.Shard.Workers);
        while (true)
        {
            // With fewer batches than workers, some workers share one.
            for (long batch = self % batches; batch < batches; batch += workers)
                yield return (int)batch;
            foreach (int batch in LeftoversOf(batches))
                yield return batch;
        }
    }

    private bool Fits(long goal) => worker.Version.Clock + 1 <= goal + Tolerance;

    /// <summary>Returns the steps per second of each worker, by its index.</summary>
    private double[] Speeds()
    {
        double[] speeds = new double[worker.Shard.Workers];
        lock (worker.Gate)
        {
            // A peer whose speed is unknown is dead, or has taken too few steps to measure it.
            foreach (PeerRecord peer in worker.Peers.Answering)
            {
                if (peer is { Share: > 0, Estimate.Step: { } step } && peer.Share <= speeds.Length)
                    speeds[peer.Share - 1] = 1 / step.TotalSeconds;
            }

            speeds[worker.Shard.Worker] = 1 / Math.Max(worker.Policies?.Steps.Step.TotalSeconds ?? 0, Tolerance);
        }

        return speeds;
    }
}
