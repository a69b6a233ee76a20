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
    private Snapshot? _own, _basis;
    private double _factor;
    private bool _isMutual;

    /// <summary>The mean, after <see cref="TryComplete"/>.</summary>
    public Snapshot Result => result;

    /// <summary>The squared distance of the two models, once the peer's has arrived.</summary>
    public double SquaredDistance { get; private set; }

    /// <summary>Prepares for the next payload. It leases all three snapshots until it is disposed.</summary>
    /// <param name="own">The snapshot that the peer gets in return.</param>
    /// <param name="basis">The state that the result continues: the same, or a newer one.</param>
    /// <param name="range">The part that arrives.</param>
    /// <param name="factor">The mixing factor; null if both workers move half-way, which must conserve the sum of their models.</param>
    public StreamingAverage Begin(Snapshot own, Snapshot basis, ModelRange range, double? factor)
    {
        Reset(range);
        result.Lease();
        (_own, _basis, _factor, _isMutual, SquaredDistance) = (own.Lease(), basis.Lease(), factor ?? 0.5, factor is null, 0);
        return this;
    }

    /// <summary>Compares the two models in another pass. Call it before <see cref="TryComplete"/>.</summary>
    public ModelDistance Measure()
    {
        ModelDistance sum = default;
        foreach (Piece piece in Range.PiecesOf(result.Layout))
            sum += piece.Tensor.IsOptimizerState ? default : ModelDistance.FromAverage(result, _basis!, _own!, _factor, piece);
        return sum with { Squared = SquaredDistance };
    }

    /// <summary>Compares a sample of the two optimizers' second moments.</summary>
    public ModelDistance MeasureSecondMoments()
    {
        const int sampleBytes = 4096;
        ModelDistance sum = default;
        foreach (Piece piece in Range.PiecesOf(result.Layout))
        {
            Piece sample = piece with { Length = Math.Min(piece.Length, sampleBytes) };
            if (piece is { Start: 0, Tensor.Role: TensorRole.SecondMoment })
                sum += ModelDistance.FromAverage(result, _basis!, _basis!, _factor, sample);
        }

        return sum;
    }

    /// <summary>Lets the result keep this worker's optimizer state.</summary>
    public void DropOptimizerState() => Range = Range.Intersect(result.Layout.Range(withOptimizerState: false));

    /// <summary>Replaces the mean with the peer's values.</summary>
    public void Overwrite(IPayload theirs)
    {
        foreach (Piece piece in Range.PiecesOf(result.Layout))
            piece.In(theirs).CopyTo(piece.In(result));
    }

    /// <summary>
    /// Fills in the pieces outside of the range, and what has been published since the basis. Returns whether the result is finite.
    /// </summary>
    public bool TryComplete(Snapshot newest)
    {
        bool isFinite = true;
        foreach (Piece piece in result.Layout.Pieces)
        {
            if (!Range.Contains(piece))
                piece.In(newest).CopyTo(piece.In(result));
            else if (newest != _basis)
                isFinite &= CatchUp(piece, newest);
        }

        return isFinite;
    }

    /// <summary>The piece has arrived in the memory of the result, and is averaged there.</summary>
    private protected override bool Use(Piece piece) => Average(piece, piece.In(this), nonTemporal: false);

    private protected override bool Read(Piece piece, ReadOnlySpan<byte> source) => Average(piece, source, _nonTemporal);

    /// <summary><c>basis + a·(theirs − own)</c>. The same pass shows whether the values are finite, and how far apart.</summary>
    private bool Average(Piece piece, ReadOnlySpan<byte> theirs, bool nonTemporal)
    {
        if (piece.Tensor.IsOptimizerState)
            return Mixing.AverageOptimizerState(piece.In(this), piece.In(_basis!), theirs, _factor, piece.Tensor);
        ReadOnlySpan<byte> own = _basis == _own ? default : piece.In(_own!);
        double a = _isMutual ? Mixing.HalfFor(piece.Tensor.Type) : _factor;
        bool isFinite = Mixing.Average(piece.In(this), piece.In(_basis!), theirs, own, a, piece.Tensor, nonTemporal, out double squared);
        SquaredDistance += squared;
        return isFinite;
    }

    private bool CatchUp(in Piece piece, Snapshot newest) => piece.Tensor.IsOptimizerState
        ? Mixing.AverageOptimizerState(piece.In(result), piece.In(result), piece.In(newest), 0.5, piece.Tensor)
        : Mixing.Add(piece.In(result), piece.In(newest), piece.In(_basis!), to: default, piece.Tensor);

    private void Release()
    {
        _own!.Dispose();
        _basis!.Dispose();
        (_own, _basis) = (null, null);
        result.Dispose();
    }
}
