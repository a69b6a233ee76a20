using Dpwa.Tensors;
using Dpwa.Tensors.Averaging;

namespace Dpwa.Replication;

/// <summary>
/// Averages a peer's snapshot with this worker's while it is being received, directly into the next shared
/// state. Each piece is received, checked and averaged while it is in the CPU cache. The result is valid only after the
/// whole payload has passed its checks.
/// </summary>
internal sealed class StreamingAverage(Snapshot result) : IncomingPayload(result)
{
    private Snapshot? _own;
    private Snapshot? _basis;
    private bool _nonTemporal;

    /// <summary>The mean, after <see cref="TryComplete"/>.</summary>
    public Snapshot Result => Memory;

    /// <summary>The squared distance of the two models, once the peer's has arrived.</summary>
    public double SquaredDistance { get; private set; }

    /// <summary>Prepares for the next payload. It leases all three snapshots until it is disposed.</summary>
    /// <param name="own">The snapshot that is sent to the peer.</param>
    /// <param name="basis">The state to which the update is added: <paramref name="own"/> or a newer snapshot.</param>
    public StreamingAverage Begin(Snapshot own, Snapshot basis)
    {
        Expect(Result.Layout.Whole);
        Result.Lease();
        _own = own.Lease();
        _basis = basis.Lease();
        SquaredDistance = 0;
        _nonTemporal = LiveKernels.UsesNonTemporalStores(Range.Length);
        return this;
    }

    /// <summary>Compares the two models in another pass. Call it once, before <see cref="TryComplete"/>.</summary>
    public PeerDistance Measure()
    {
        PeerDistance sum = default;
        foreach (Piece piece in Result.Layout.Pieces)
            sum += PeerDistance.FromAverage(Result, _basis!, _own!, factor: 0.5, piece);

        return sum with { Squared = SquaredDistance };
    }

    /// <summary>Adds the changes published since the basis. Returns true if the result is finite.</summary>
    public bool TryComplete(Snapshot newest)
    {
        if (newest == _basis)
            return true;

        bool isFinite = true;
        foreach (Piece piece in Result.Layout.Pieces)
            isFinite &= Mixing.Add(piece.In(Result), piece.In(newest), piece.In(_basis!), to: default, piece.Tensor);
        return isFinite;
    }

    /// <summary>The piece has arrived in the memory of the result, and is averaged there.</summary>
    private protected override bool Use(Piece piece) => Average(piece, piece.In(Result), nonTemporal: false);

    private protected override bool Read(Piece piece, ReadOnlySpan<byte> source) => Average(piece, source, _nonTemporal);

    private protected override void Release()
    {
        _own!.Dispose();
        _basis!.Dispose();
        _own = null;
        _basis = null;
        base.Release();
    }

    /// <summary>
    /// Computes <c>basis + a·(theirs − own)</c>, and measures the distance in the same pass. Returns true if it is finite.
    /// </summary>
    private bool Average(Piece piece, ReadOnlySpan<byte> theirs, bool nonTemporal)
    {
        ReadOnlySpan<byte> own = _basis == _own ? default : piece.In(_own!);
        double a = Mixing.HalfFor(piece.Tensor.Type);
        bool isFinite = Mixing.Average(piece.In(Result), piece.In(_basis!), theirs, own, a, piece.Tensor, nonTemporal, out double squared);
        SquaredDistance += squared;
        return isFinite;
    }
}
