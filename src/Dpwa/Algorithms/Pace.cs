namespace Dpwa.Algorithms;

/// <summary>How long this worker's steps and its exchanges take, and what follows from that.</summary>
internal sealed class Pace
{
    /// <summary>The part of a step that a trainer may wait for an exchange.</summary>
    private const double ShortPart = 0.05;

    /// <summary>One of so many exchanges is of the other kind, because the network may have changed.</summary>
    private const int TriesEvery = 20;

    /// <summary>A core encodes and decodes at least so many bytes of a model in a second; usually three times as many.</summary>
    private const double SlowestCoding = 200e6;

    /// <summary>An exchange that is shorter costs little, even if another kind would take much less.</summary>
    private static readonly TimeSpan Long = TimeSpan.FromMilliseconds(500);

    private TimeSpan? _lastStep;
    private TimeSpan _step, _sample, _exchange, _whole, _difference;
    private int _batch, _lastBatch, _exchanges;
    private bool _hasRetriedWhole;

    public long ModelBytes { get; set; }

    /// <summary>5 % of a step.</summary>
    public TimeSpan Short => ShortPart * _step;

    /// <summary>Whether an exchange usually ends within a time.</summary>
    public bool IsExchangeWithin(TimeSpan time) => _exchange > TimeSpan.Zero && _exchange <= time;

    /// <summary>
    /// How models should be sent: as their difference if the network holds exchanges back. Then two of whole models, for which a trainer
    /// may have to wait, take more than 5 % of a step, and the difference takes less than half as long. On a fast network, encoding takes
    /// longer than sending.
    /// </summary>
    public PayloadCodec Codec
    {
        get
        {
            if (_step == TimeSpan.Zero || 2 * _whole <= Short)
                return PayloadCodec.Auto;
            bool isTime = _exchanges % TriesEvery == 3;
            if (2 * _difference >= _whole)
                return isTime && _whole > Long ? PayloadCodec.Difference : PayloadCodec.Auto;

            bool triesWhole = IsNetworkVerySlow ? _exchanges % (10 * TriesEvery) == 0 : isTime;
            return triesWhole ? PayloadCodec.Float32 : PayloadCodec.Difference;
        }
    }

    /// <summary>
    /// Whether trying a whole model would cost much. The first exchange alone does not show that, because it also waits for fresh memory
    /// and for the compiler. It counts only if differences, too, take longer than their coding explains.
    /// </summary>
    private bool IsNetworkVerySlow =>
        _whole > Long && _whole > 5 * _difference && (_hasRetriedWhole || _difference.TotalSeconds > ModelBytes / SlowestCoding);

    public void Stepped(TimeSpan now)
    {
        if (_lastStep is { } last)
        {
            _step = Mean(_step, now - last);
            if (_lastBatch > 0)
                _sample = Mean(_sample, (now - last) / _lastBatch);
        }

        (_lastStep, _lastBatch) = (now, _batch);
    }

    /// <summary>
    /// Returns the size of a batch with which a step takes as long as a peer's usually does, but at most <paramref name="usual"/>. That
    /// of equal workers does not change.
    /// </summary>
    public int BatchSize(int usual, IEnumerable<TimeSpan> peers)
    {
        // Otherwise, workers that have all become faster again would go on with the batches that fit each other.
        const double reserve = 1.1, nearlyEqual = 0.8;
        TimeSpan[] steps = [.. peers.Order()];
        double fits = steps.Length == 0 || _sample == TimeSpan.Zero ? usual : reserve * (steps[steps.Length / 2] / _sample);

        // BatchNorm cannot use a single sample.
        _batch = fits > nearlyEqual * usual ? usual : Math.Max(Math.Min(usual, 2), (int)Math.Round(fits));
        return _batch;
    }

    /// <summary>Notes how long it took to exchange the models, or only their difference.</summary>
    /// <param name="time">The duration.</param>
    /// <param name="isDifference">Whether only the difference has crossed the network; null if nothing has, but shared memory.</param>
    /// <param name="isOwn">Whether this worker has asked. Only then, the time includes the peer's answer.</param>
    public void Exchanged(TimeSpan time, bool? isDifference, bool isOwn)
    {
        if (isOwn)
            _exchange = Mean(_exchange, time);
        if (isDifference is null)
            return;
        _exchanges++;
        _hasRetriedWhole |= !isDifference.Value && _difference > TimeSpan.Zero;

        // How long it takes if nothing else delays it.
        ref TimeSpan ofKind = ref isDifference.Value ? ref _difference : ref _whole;
        ofKind = ofKind == TimeSpan.Zero || time < 1.25 * ofKind ? time : 1.25 * ofKind;
    }

    /// <summary>A pause, such as an evaluation between two steps, counts only a little.</summary>
    private static TimeSpan Mean(TimeSpan mean, TimeSpan time) =>
        mean == TimeSpan.Zero ? time : mean + 0.1 * ((time < 4 * mean ? time : 4 * mean) - mean);
}
