using Dpwa.Model;

namespace Dpwa.Averaging;

/// <summary>
/// The mean of a peer's snapshot and this worker's own, computed in the memory of the next shared state while the
/// peer's arrives. Each piece is received, checked and averaged while it is in the cache. The result is valid only
/// after the whole payload has passed its checks.
/// </summary>
internal sealed class StreamingAverage(Snapshot result)
    : IncomingPayload(result.Buffer, result.Layout, static payload => ((StreamingAverage)payload).Release())
{
    private readonly bool _nonTemporal = ModelUpdate.UsesNonTemporalStores(result.Layout);
    private Snapshot? _own;
    private double _factor;
    private SquaredDistances _distances;

    /// <summary>The mean, once the whole payload has arrived.</summary>
    public Snapshot Result => result;

    /// <summary>
    /// The state that <see cref="Result"/> continues: the one that the peer fetched in return, or a newer one if the peer's
    /// snapshot is read from memory. Later progress is still missing.
    /// </summary>
    public Snapshot? Basis { get; private set; }

    /// <summary>How far apart the two snapshots are, once the peer's has arrived.</summary>
    public SquaredDistances Distances => _distances;

    /// <summary>
    /// Prepares for the next payload, with a mixing factor. <paramref name="own"/> is the snapshot that the peer gets in return. The
    /// payload leases all three snapshots until it is disposed.
    /// </summary>
    public StreamingAverage Begin(Snapshot own, Snapshot basis, double factor)
    {
        Reset();
        result.Lease();
        (_own, Basis, _factor, _distances) = (own.Lease(), basis.Lease(), factor, default);
        return this;
    }

    /// <summary>The piece has arrived in the memory of the result, and is averaged there.</summary>
    private protected override bool Use(Piece piece) => Average(piece, piece.In(this), nonTemporal: false);

    private protected override bool Read(Piece piece, ReadOnlySpan<byte> source) => Average(piece, source, _nonTemporal);

    /// <summary><c>basis + a·(theirs − own)</c>. The same pass shows whether the values are finite, and how far apart.</summary>
    private bool Average(Piece piece, ReadOnlySpan<byte> theirs, bool nonTemporal)
    {
        ReadOnlySpan<byte> own = Basis == _own ? default : piece.In(_own!);
        double a = _factor == 0.5 ? Mixing.HalfFor(piece.Tensor.Type) : _factor;
        bool isFinite = Mixing.Average(piece.In(this), piece.In(Basis!), theirs, own, a, piece.Tensor, nonTemporal, out double distance);
        _distances.Add(piece, distance);
        return isFinite;
    }

    private void Release()
    {
        _own!.Dispose();
        Basis!.Dispose();
        (_own, Basis) = (null, null);
        result.Dispose();
    }
}
