using Dpwa.FinalMerge;
using Dpwa.Replication;
using Dpwa.Tensors;

namespace Dpwa.Fuzz.Targets.Run;

/// <summary>
/// A contribution to the final model, after a byte that tells a residual (odd) from weights. Promises: decoding never throws, and the mean
/// with whatever is accepted is finite.
/// </summary>
internal sealed class ResidualTarget : FuzzTarget
{
    private static readonly ParameterLayout Layout = new(
    [
        new("wide", [100], ElementType.Float32, TensorRole.Parameter),
        new("half", [9], ElementType.Float16, TensorRole.Parameter),
        new("brain", [1], ElementType.BFloat16, TensorRole.Parameter),
        new("variance", [3], ElementType.Float64, TensorRole.Statistic),
        new("average", [2], ElementType.Float32, TensorRole.MovingAverage),
    ]);

    private readonly BlockCodec _codec = new(Layout);
    private readonly Residual _residual = new(Layout);

    public ResidualTarget()
    {
        foreach ((int index, Piece block) in Layout.Blocks.Index().Take(3))
            _residual.Set(index, [.. Enumerable.Range(1, block.Count).Select(i => MathF.Tan(i))]);
    }

    public override string Name => "residuals";

    public override IEnumerable<byte[]> Seeds() =>
        from kind in (byte[])[0, 1] select (byte[])[kind, .. _codec.Encode(RequestFor(kind), NewModel(), _residual)];

    public override bool Check(byte[] input)
    {
        if (input is not [var kind, .. var body] || _codec.TrySplit(RequestFor(kind), body) is not { } blocks)
            return false;
        Snapshot model = NewModel();
        var mean = new BlockMean(model, _residual, model);
        foreach ((int index, ReadOnlyMemory<byte> block) in blocks.Index())
            mean.Write(index, Enumerable.Repeat((block, RequestFor(kind).IsResidual), 3));
        Require(Layout.Pieces.All(piece => FiniteCopy.IsFinite(piece.In(model), piece.Tensor.Type)), "the final model is not finite");
        return true;
    }

    private static BlocksRequest RequestFor(byte kind) => new(1, kind % 2 == 1, 0, Layout.Blocks.Length, BlocksRequest.MaxBytes);

    private static Snapshot NewModel() => new(Layout, (_, length) => new byte[length]);
}
