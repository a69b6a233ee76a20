using Dpwa.Model;
using Dpwa.Protocol;

namespace Dpwa.Averaging;

/// <summary>
/// The parameters that peers average with, separate from the live model. Exchanges change them in the background. The
/// training thread adds its progress and copies the changes. Each state is an immutable snapshot, and the next one is
/// written beside it. Only one thread at a time may do so, from reading the newest state until <see cref="Publish"/>.
/// </summary>
internal sealed class Replica(SnapshotStore store, OutlierFilter guard) : IDisposable
{
    /// <summary>The number of steps after which a change is no longer sudden.</summary>
    private const int Calm = 200;

    private readonly List<StreamingAverage> _arriving = [];
    private readonly NonIidDetector _drift = new();
    private OutlierFilter? _guardOfMoments;
    private Snapshot? _taken;
    private bool _isTakenOver;
    private bool _isRounded;
    private int _calm = Calm;

    /// <summary>The state that peers get. The first one is a copy of the live model; until then, null.</summary>
    public Snapshot? Newest { get; private set; }

    /// <summary>Whether exchanges have changed the state since the last <see cref="Take"/>.</summary>
    public bool HasRemoteUpdates => Newest is not null && Newest != _taken;

    /// <summary>
    /// Whether what exchanges bring points the same way, step after step, and did so without a sudden change: the others also pull back
    /// a worker whose learning rate is suddenly wrong.
    /// </summary>
    public bool HasDrift => _drift.IsSteady && _calm >= Calm;

    /// <summary>
    /// false if the last <see cref="Take"/> found a NaN or an infinity in the model and, if there is a shared state,
    /// replaced the model with it; otherwise, true.
    /// </summary>
    public bool WasFinite { get; private set; } = true;

    /// <summary>Whether the last <see cref="Take"/> has changed the model.</summary>
    public bool HasChangedModel { get; private set; }

    /// <summary>
    /// The training thread's half of gossip averaging: changes the live model, <c>x ← x + (newest − taken)</c>, and returns the
    /// new x as the next state, which must then be published. Returns null if readers hold every snapshot; the progress then stays in
    /// x until the next call.
    /// </summary>
    public Snapshot? Take(IParameterSet model)
    {
        HasChangedModel = HasRemoteUpdates;
        bool isSudden = _taken is not null && !_isTakenOver && _drift.Note(model, Newest!, _taken, _isRounded);
        _calm = isSudden || guard.HasSeenUnusual ? 0 : _calm + 1;
        guard.HasSeenUnusual = false;
        if (_isTakenOver)
        {
            // The state is that of others. What this worker has learned meanwhile would only disturb it.
            Replace(model, Newest!);
            (_isTakenOver, _taken, WasFinite) = (false, Newest, true);
            return null;
        }

        Snapshot? next = store.TryWrite(kept: _taken);
        WasFinite = (next is null && !HasRemoteUpdates) || TakeAndCheck(model, next);
        if (!WasFinite)
        {
            next = null;
            HasChangedModel = true;
            if (Newest is not null)
                Replace(model, Newest);
        }

        _taken = next ?? Newest;
        return next;
    }

    /// <summary>Copies the live model into the next state, without changing it. Returns null if that is not possible.</summary>
    public Snapshot? Copy(IParameterSet model)
    {
        WasFinite = true;
        if (store.TryWrite() is not { } next)
            return null;
        WasFinite = ModelUpdate.Publish(model, next);
        return WasFinite ? _taken = next : null;
    }

    /// <summary>
    /// Returns a payload that averages a peer's snapshot while it arrives, or null if the snapshot must arrive first. The peer fetches
    /// <paramref name="own"/> in return. What is read from shared memory is added to the newest state, which saves another pass if the
    /// trainer has published since.
    /// </summary>
    public StreamingAverage? TryReceive(Snapshot own, bool isInMemory = false, double factor = 0.5)
    {
        if (Newest is not { } newest || store.TryWrite(kept: _taken) is not { } next)
            return null;
        Snapshot basis = isInMemory ? newest : own;
        foreach (StreamingAverage mean in _arriving)
        {
            if (mean.Result == next)
                return mean.Begin(own, basis, factor);
        }

        _arriving.Add(new(next));
        return _arriving[^1].Begin(own, basis, factor);
    }

    /// <summary>
    /// The exchange's half of gossip averaging: <c>next ← newest + a·(theirs − own)</c>, where own is the snapshot that
    /// the peer fetched in return. With the factor 1, the next state is the peer's. Returns null if readers hold every snapshot,
    /// a value is not finite, or the peer is <paramref name="timesTooFar"/> further away than usual.
    /// </summary>
    public Snapshot? Average(IPayload theirs, in MessageHeader header, Snapshot own, double factor, out double? timesTooFar)
    {
        timesTooFar = null;
        using StreamingAverage? mean = TryReceive(factor == 1 ? Newest! : own, isInMemory: true, factor);
        mean?.Read(theirs);
        if (mean is not { IsFinite: true })
            return null;
        mean.QuantizedTransfer = (theirs as IncomingPayload)?.QuantizedTransfer;
        _isTakenOver |= factor == 1;
        return factor == 1 ? mean.Result : Finish(mean, header, own, out timesTooFar);
    }

    /// <summary>Returns a mean as the next state, with what was published meanwhile; null as with <see cref="Average"/>.</summary>
    public Snapshot? Finish(StreamingAverage mean, in MessageHeader header, Snapshot own, out double? timesTooFar)
    {
        Snapshot basis = mean.Basis!;
        _isRounded = mean.QuantizedTransfer is not null;
        timesTooFar = Judge(mean.Distances, header, mean.Result, newest: basis, own);
        bool isUsable = timesTooFar is null && Newest is { } newest && (basis == newest || CatchUpAndCheck(mean.Result, newest, basis));
        return isUsable ? mean.Result : null;
    }

    /// <summary>
    /// Compares two models that have trained little, after they were averaged. Returns true if they seem to have started from
    /// different weights; otherwise, false.
    /// </summary>
    public bool HaveDifferentOrigins(Snapshot average, Snapshot own)
    {
        // A sample is enough, and takes no time. An optimizer's moments differ from the first step on.
        const int sample = 16 * 1024;
        var distance = ModelDistance.Between(
            average,
            Newest!,
            own,
            static piece => piece is { IsMoment: false, Tensor.Role: TensorRole.Parameter } ? sample : 0);
        double larger = Math.Max(distance.OwnSize, distance.PeerSize), smaller = Math.Min(distance.OwnSize, distance.PeerSize);

        // The distance of random weights with two seeds is √2 times their norm. Models that started from zeros have
        // small norms, so they are ignored.
        return distance.Squared > 0.5 * larger && smaller > 0.5 * larger;
    }

    /// <summary>Lets the next <see cref="Take"/> replace the model with the state, instead of adding what is new.</summary>
    public void Replace() => (_isTakenOver, _taken) = (true, null);

    /// <summary>Returns <c>(1−a)·newest + a·theirs</c> as the next state, or null if readers hold every snapshot.</summary>
    public Snapshot? Merge(IPayload theirs, double a)
    {
        if (store.TryWrite() is not { } next)
            return null;
        foreach (Piece piece in next.Layout.Pieces)
            Mixing.Average(piece.In(next), piece.In(Newest!), piece.In(theirs), own: default, a, piece.Tensor, nonTemporal: false, out _);
        return next;
    }

    /// <summary>Makes the next state the newest one.</summary>
    public void Publish(Snapshot next)
    {
        Newest = next;
        store.Published(next);
    }

    /// <summary>Frees the memory. An exchange that is still running changes nothing any more.</summary>
    public void Dispose() => store.Dispose();

    private double? Judge(SquaredDistances distances, in MessageHeader header, Snapshot average, Snapshot newest, Snapshot own)
    {
        bool isBehind = Lineage.IsWorthCopy(own.Clock, header.Clock);
        ulong peer = header.Sender;
        double? times = Judge(guard, distances.OfParameters, static piece => piece.IsMoment ? 0 : piece.Tensor.ByteLength);
        if (times is not null || distances.OfMoments == 0)
            return times;

        // Moments do not cross in each exchange. Adam hides a gradient that is much too large in them, and would pass it on.
        _guardOfMoments ??= guard.Another();
        return Judge(_guardOfMoments, distances.OfMoments, static piece => piece.IsMoment ? piece.Tensor.ByteLength : 0);

        double? Judge(OutlierFilter guard, double squared, Func<Piece, long> counts) => guard.IsUsual(squared, peer)
            ? null
            : guard.TimesTooFar(ModelDistance.Between(average, newest, own, counts), peer, isBehind);
    }

    private bool TakeAndCheck(IParameterSet model, Snapshot? next)
    {
        ParameterLayout layout = (next ?? Newest)!.Layout;
        bool nonTemporal = next is not null && ModelUpdate.UsesNonTemporalStores(layout), isFinite = true;
        foreach (Piece piece in layout.Pieces)
        {
            Span<byte> x = piece.In(model), to = next is null ? default : piece.In(next);
            bool isUsable = HasRemoteUpdates
                ? Mixing.Add(x, piece.In(Newest!), piece.In(_taken!), to, piece.Tensor, nonTemporal)
                : FiniteCopy.Copy(x, to, piece.Tensor.Type, nonTemporal);
            if (!isUsable && piece.Tensor.Role is TensorRole.Statistic or TensorRole.SecondMoment && Newest is not null)
            {
                // One bad batch can spoil a running variance for good. That must not cost what the weights have learned.
                piece.In(Newest).CopyTo(x);
                if (next is not null)
                    x.CopyTo(to);
                isUsable = HasChangedModel = true;
            }

            isFinite &= isUsable;
        }

        FiniteCopy.Fence();
        return isFinite;
    }

    /// <summary>
    /// Adds the training progress that was published while the peer's snapshot arrived to the average.
    /// </summary>
    private static bool CatchUpAndCheck(Snapshot average, Snapshot newest, Snapshot own)
    {
        bool isFinite = true;
        foreach (Piece piece in average.Layout.Pieces)
            isFinite &= Mixing.Add(piece.In(average), piece.In(newest), piece.In(own), to: default, piece.Tensor);
        return isFinite;
    }

    private static void Replace(IParameterSet model, Snapshot state) => ModelUpdate.Mix(model, state.Layout, state, a: 1);
}
