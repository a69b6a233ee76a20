using Dpwa.Execution;
using Dpwa.Progress;
using Dpwa.Replication;

namespace Dpwa.Training;

/// <summary>The outcome of entering one step's batches into the ledger.</summary>
/// <param name="Samples">The number of samples that the step has trained on.</param>
/// <param name="Gain">The fraction of the plan that the step has added to the model.</param>
internal readonly record struct RecordedStep(long Samples, double Gain);

/// <summary>Hands out batches to the data loader, and tracks them until they are in the ledger.</summary>
/// <remarks>
/// A batch is first <i>drawn</i>, perhaps long before its step if the loader prefetches. It is <i>consumed</i> when the
/// program trains on it, and <i>recorded</i> at the end of that step. Until then the ledger does not list its samples,
/// so this class keeps them from being drawn again. Only the training thread calls the methods.
/// </remarks>
internal sealed class BatchQueue(WorkerContext context, ReplicaLedgers ledgers, LoopPlan plan)
{
    /// <summary>Before its first step, a loop that reads ahead takes the batches of up to this many steps.</summary>
    private const long MaxLookahead = 8;

    private readonly List<DrawnBatch> _drawn = [];
    private readonly List<DrawnBatch> _consumed = [];

    /// <summary>The ledger including the drawn and consumed batches. It is cached for long passes without steps.</summary>
    private readonly Ledger _ahead = new();

    /// <summary>The ledger from which <see cref="_ahead"/> was computed; null if it must be computed again.</summary>
    private LedgerVersion? _aheadOf;

    private SampleSelector? _selector;
    private long _tokensInStep;
    private long _skippedInStep;
    private long _skippedEarlier;

    /// <summary>The position in its own data that a program has reached by itself; see <see cref="CountChosen"/>.</summary>
    private long _chosenUpTo;

    /// <summary>The samples that the loader holds back for the end of its pass. The loop continues until it has released them.</summary>
    public int Held { get; private set; }

    /// <summary>The samples of a plan that this process has trained on.</summary>
    public long OwnSamples { get; private set; }

    /// <summary>Starts the batches of a new plan.</summary>
    public void Begin(SampleSelector selector)
    {
        _selector = selector;
        _chosenUpTo = 0;
        _skippedEarlier = 0;
        Discard(includingConsumed: true);
    }

    /// <summary>Returns the samples of the next batch. It never waits.</summary>
    public DrawnBatch Draw(int count)
    {
        plan.ReadLedger();
        var version = new LedgerVersion(plan.Ledger.Plan, plan.Ledger.ContainedSteps, plan.Ledger.Samples);
        if (_aheadOf != version)
        {
            _aheadOf = version;
            _ahead.CopyFrom(plan.Ledger);
            foreach (DrawnBatch pending in _consumed.Concat(_drawn))
                pending.AddTo(_ahead);
        }

        DrawnBatch batch = _selector!.Draw(_ahead, count, context.IsAlone);
        batch.AddTo(_ahead);
        _drawn.Add(batch);
        return batch;
    }

    /// <summary>Returns the samples of the next batch, for a reader that must know what it can forget.</summary>
    public DrawnBatch DrawInOrder(int count)
    {
        DrawnBatch batch = Draw(count);
        return batch with { FirstUnread = _selector!.FirstUnread(plan.Ledger, batch) };
    }

    /// <summary>Takes back the last batch, because its shard of the stream has ended after <paramref name="length"/> samples.</summary>
    public void ShardEnded(long length)
    {
        if (_drawn is not [.., { Plan.IsStream: true } last])
            throw new InvalidOperationException("No batch has been drawn from a stream.");
        _drawn.RemoveAt(_drawn.Count - 1);
        ledgers.ShardEnded(last.Plan, last.Shard, length);
        _aheadOf = null;
    }

    /// <summary>Records that the current step trains on samples that the program has chosen itself.</summary>
    public void CountChosen(int count)
    {
        DrawnBatch batch = Draw(count);
        Consume();
        if (plan.Request!.Data != DataKind.Own || batch.Fresh == 0)
            return;

        // After work was lost, the selector hands out earlier samples again. A program that chooses its own cannot
        // go back to them and trains on others instead, so they must not count as read.
        long first = batch.Samples[0].First;
        if (first < _chosenUpTo)
            Skip(batch.Fresh);
        else
            _chosenUpTo = first + batch.Fresh;
    }

    /// <summary>Records what the current step has trained on: drawn batches or samples of the program's own choice, and tokens.</summary>
    public void Count(int drawnBatches, int chosenSamples = 0, long tokens = 0)
    {
        if (chosenSamples > 0 && plan.Request is not null)
            CountChosen(chosenSamples);
        for (int batch = 0; batch < drawnBatches; batch++)
            Consume();
        _tokensInStep += Math.Max(0, tokens);
    }

    /// <summary>Records that the current step trains on the oldest batch that has been drawn, if there is one.</summary>
    public void Consume()
    {
        if (_drawn.Count == 0)
            return;
        _consumed.Add(_drawn[0]);
        _drawn.RemoveAt(0);
    }

    /// <summary>
    /// Records that the current step does not train on some consumed samples. They are not drawn again, because a program may skip a bad
    /// batch forever, but they do not count as read.
    /// </summary>
    /// <param name="samples">Their number. It is negative if the step trains on samples that were skipped earlier.</param>
    /// <param name="isHeld">true if the loader holds them back or releases them; see <see cref="Held"/>.</param>
    public void Skip(int samples, bool isHeld = false)
    {
        _skippedInStep += samples;
        if (isHeld)
            Held += samples;
    }

    /// <summary>Forgets the batches that no step will train on, so that their samples are drawn again.</summary>
    /// <param name="includingConsumed">true to forget those of the current step too, as after a pass that only evaluates.</param>
    public void Discard(bool includingConsumed)
    {
        _drawn.Clear();
        _aheadOf = null;
        if (!includingConsumed)
            return;
        _consumed.Clear();
        _skippedInStep = 0;
        Held = 0;
    }

    /// <summary>Enters the consumed batches into the live model's ledger, and begins the next step.</summary>
    public RecordedStep RecordStep(double loss)
    {
        long consumed = 0;
        foreach (DrawnBatch batch in _consumed)
            consumed += batch.Count;
        long skipped = Math.Clamp(_skippedInStep, -_skippedEarlier, consumed);
        long samples = consumed - skipped;

        // A program that resumes often passes over as many batches as it had trained on. But the selector has already
        // left out those samples and handed out fresh ones, so these stay out of the ledger and are drawn again.
        bool isFirstStepAfterResume = OwnSamples == 0 && plan.Ledger.Samples > 0;
        if (isFirstStepAfterResume && skipped > MaxLookahead * plan.Request?.Batch)
        {
            _consumed.Clear();
            skipped = 0;
        }

        OwnSamples += samples;
        _skippedEarlier += skipped;
        Tally tally = Tally.OfLoss(loss) with { Samples = samples, Tokens = _tokensInStep, Skipped = skipped };
        double gain = ledgers.RecordBatches(_consumed, tally);

        _consumed.Clear();
        _tokensInStep = 0;
        _skippedInStep = 0;
        _aheadOf = null;
        return new RecordedStep(samples, gain);
    }

    private readonly record struct LedgerVersion(TrainingPlan Plan, long ContainedSteps, long Samples);
}
