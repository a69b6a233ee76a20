using Dpwa.Model;

namespace Dpwa.Averaging;

/// <summary>
/// Averages a range of a peer's snapshot with this worker's while it is being received, directly into the next shared
/// state. Each piece is received, checked and averaged while it is in the CPU cache. The result is valid only after the
/// whole payload has passed its checks.
/// </summary>
internal sealed class StreamingAverage(Snapshot result) : IncomingPayload(result, result.Layout)
{
    private readonly ModelDistance[] _distances = new ModelDistance[result.Layout.Grid.Count];
    private Snapshot? _own, _basis;
    private double _factor;
    private bool _isMutual, _nonTemporal;

    /// <summary>The mean, after <see cref="TryComplete"/>.</summary>
    public Snapshot Result => result;

    /// <summary>The squared distance of the two models in the range, once the peer's has arrived.</summary>
    public double SquaredDistance { get; private set; }

    /// <summary>The distance of each block in the range. The norms are filled in by <see cref="Measure"/>.</summary>
    public ReadOnlySpan<ModelDistance> Distances => _distances;

    /// <summary>Prepares for the next payload. It leases all three snapshots until it is disposed.</summary>
    /// <param name="own">The snapshot that is sent to the peer.</param>
    /// <param name="basis">The state to which the update is added: <paramref name="own"/> or a newer snapshot.</param>
    /// <param name="range">The part that arrives.</param>
    /// <param name="factor">The mixing factor; null if both workers move half-way, which must conserve the sum of their models.</param>
    public StreamingAverage Begin(Snapshot own, Snapshot basis, ModelRange range, double? factor)
    {
        Expect(range);
        result.Lease();
        (_own, _basis, _factor, _isMutual, SquaredDistance) = (own.Lease(), basis.Lease(), factor ?? 0.5, factor is null, 0);
        _nonTemporal = ModelUpdate.UsesNonTemporalStores(range.Length);
        Array.Clear(_distances);
        return this;
    }

    /// <summary>Compares the two models in another pass. Call it once, before <see cref="TryComplete"/>.</summary>
    public ModelDistance Measure()
    {
        ModelDistance sum = default;
        foreach (Piece piece in Range.PiecesOf(result.Layout))
        {
            ModelDistance sizes = ModelDistance.FromAverage(result, _basis!, _own!, _factor, piece) with { Squared = 0 };
            _distances[piece.Block] += sizes;
            sum += sizes;
        }

        return sum with { Squared = SquaredDistance };
    }

    /// <summary>
    /// Adds the blocks outside the range, and the changes published since the basis. Returns true if the result is finite.
    /// </summary>
    public bool TryComplete(Snapshot newest)
    {
        for (int block = 0; block < result.Layout.Grid.Count; block++)
        {
            if (!Range.Contains(block))
                result.Share(newest, block);
        }

        bool isFinite = true;
        foreach (Piece piece in newest == _basis ? [] : Range.PiecesOf(result.Layout))
            isFinite &= CatchUp(piece, newest);
        return isFinite;
    }

    /// <summary>The piece has arrived in the memory of the result, and is averaged there.</summary>
    private protected override bool Use(Piece piece) => Average(piece, piece.In(result), nonTemporal: false);

    private protected override bool Read(Piece piece, ReadOnlySpan<byte> source) => Average(piece, source, _nonTemporal);

    private protected override void Release()
    {
        _own!.Dispose();
        _basis!.Dispose();
        (_own, _basis) = (null, null);
        base.Release();
    }

    /// <summary>
    /// Computes <c>basis + a·(theirs − own)</c>, and measures the distance in the same pass. Returns true if it is finite.
    /// </summary>
    private bool Average(Piece piece, ReadOnlySpan<byte> theirs, bool nonTemporal)
    {
        ReadOnlySpan<byte> own = _basis!.Shares(_own!, piece.Block) ? default : piece.In(_own!);
        double a = _isMutual ? Mixing.HalfFor(piece.Tensor.Type) : _factor;
        bool isFinite = Mixing.Average(piece.In(result), piece.In(_basis), theirs, own, a, piece.Tensor, nonTemporal, out double squared);
        _distances[piece.Block] += new ModelDistance(squared, 0, 0);
        SquaredDistance += squared;
        return isFinite;
    }

    private bool CatchUp(in Piece piece, Snapshot newest) =>
        newest.Shares(_basis!, piece.Block) || Mixing.Add(piece.In(result), piece.In(newest), piece.In(_basis!), to: default, piece.Tensor);
}
