namespace Dpwa.Monitoring;

/// <summary>
/// Counts the outcomes of steps and keeps the last exchanges. The training thread writes; any thread may read.
/// </summary>
internal sealed class StepHistory(TimeProvider time)
{
    /// <summary>The number of exchanges that are kept.</summary>
    public const int Kept = 512;

    private readonly Lock _gate = new();
    private readonly ExchangeRecord[] _last = new ExchangeRecord[Kept];
    private readonly long[] _outcomes = new long[Enum.GetValues<UpdateOutcome>().Length];
    private long _count;
    private double _blocked;
    private double? _loss;
    private long? _samples;
    private long? _replacements;

    public void AddSamples(long count)
    {
        lock (_gate)
            _samples = (_samples ?? 0) + count;
    }

    public void Waited(in UpdateResult result, double loss, long step)
    {
        DateTimeOffset now = time.GetUtcNow();
        lock (_gate)
        {
            _loss = double.IsFinite(loss) ? loss : null;
            _outcomes[(int)result.Outcome]++;
            _blocked += result.Waited.TotalSeconds;
            if (result.ModelWasReplaced)
                _replacements = (_replacements ?? 0) + 1;
            if (result.Outcome == UpdateOutcome.Skipped)
                return;
            _last[_count % Kept] = new(
                _count + 1,
                now,
                step,
                result.Outcome,
                result.Peer,
                result.Factor,
                result.Bytes,
                result.Waited.TotalSeconds,
                result.Reason);
            _count++;
        }
    }

    /// <summary>Returns the status with the values of this history, and the exchanges after a number.</summary>
    public WorkerStatus Complete(WorkerStatus status, ulong after)
    {
        lock (_gate)
        {
            long from = Math.Max((long)Math.Min(after, (ulong)_count), _count - Kept);
            var exchanges = new ExchangeRecord[_count - from];
            for (long i = from; i < _count; i++)
                exchanges[i - from] = _last[i % Kept];
            return status with
            {
                Loss = _loss,
                Samples = _samples ?? status.Samples,
                ModelReplacements = _replacements,
                Outcomes = [.. _outcomes],
                BlockedSeconds = _blocked,
                Exchanges = exchanges,
            };
        }
    }
}
