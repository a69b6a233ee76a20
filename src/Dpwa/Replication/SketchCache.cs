using Dpwa.Tensors;

namespace Dpwa.Replication;

/// <summary>
/// Keeps the last sketch. It is reused for the same snapshot, and for a newer one while computing sketches would take
/// too much time.
/// </summary>
internal sealed class SketchCache(TimeProvider time)
{
    /// <summary>
    /// Computing sketches may use 1/200 of the time of one core, which reads about 4 GB/s. The duration is not measured:
    /// a busy machine would keep an outdated sketch for many seconds, and the models would seem far apart.
    /// </summary>
    private const double BytesPerSecond = 4e9 / 200;

    private readonly Lock _gate = new();
    private float[] _last = [];
    private ulong _sequence;
    private long _due;

    public float[] Of(Snapshot snapshot)
    {
        lock (_gate)
        {
            long now = time.GetTimestamp();
            if ((snapshot.Sequence == _sequence && !snapshot.IsAnchor) || now < _due)
                return _last;
            _last = ParameterSketch.Of(snapshot);
            _sequence = snapshot.Sequence;
            _due = now + (long)(snapshot.Layout.PayloadLength / BytesPerSecond * time.TimestampFrequency);
            return _last;
        }
    }
}
