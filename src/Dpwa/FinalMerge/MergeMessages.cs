using System.Numerics.Tensors;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.Tensors;
using Dpwa.Tensors.Averaging;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.FinalMerge;

/// <summary>A description of a worker's last model, which is enough to find out whether it is stale or an outlier.</summary>
/// <param name="Info">Its version.</param>
/// <param name="Ledger">The steps that it contains.</param>
/// <param name="HasResidual">Whether the worker has a residual that is not private.</param>
/// <param name="Size">The squared norm of the model.</param>
/// <param name="Sketch">
/// Its <see cref="ParameterSketch"/>, folded to a kilobyte. Distances have a standard error of 4.4 %, or more if all tensors are shorter.
/// </param>
internal sealed record MergeProfile(ModelInfo Info, Ledger Ledger, bool HasResidual, double Size, float[] Sketch) : IMessage
{
    public const int SketchLength = 256;

    public MessageType Type => MessageType.Profile;

    public Contender Contender => new(Info.Version, Ledger);

    /// <summary>Describes a snapshot, in two passes over it.</summary>
    public static MergeProfile Of(Snapshot model, in ModelInfo info, bool hasResidual)
    {
        float[] sketch = new float[SketchLength];
        foreach (float[] part in ParameterSketch.Of(model).Chunk(SketchLength))
            TensorPrimitives.Add(sketch, part, sketch);
        var ledger = new Ledger();
        ledger.CopyFrom(model.Ledger);
        return new(info, ledger, hasResidual, PeerDistance.Between(model, model).OwnSize, sketch);
    }

    public static MergeProfile Read(ICall call) => call.Read(Schema.Profile.Parser, fields =>
    {
        Untrusted.Require(fields is { Size: >= 0, Sketch.Count: SketchLength });
        var info = ModelInfo.From(fields.Model, call.Message);
        return new MergeProfile(info, LedgerSchema.From(fields.Ledger), fields.HasResidual, fields.Size, [.. fields.Sketch]);
    });

    public void Write(ref WireWriter writer) => writer.Message(new Schema.Profile
    {
        Model = Info.ToSchema(),
        Ledger = Ledger.ToSchema(),
        HasResidual = HasResidual,
        Size = Size,
        Sketch = { Sketch },
    });

    /// <summary>Estimates the distance of a peer's model. The sketches lack running statistics, but the norms include them.</summary>
    public PeerDistance DistanceTo(MergeProfile peer)
    {
        double least = Math.Abs(Math.Sqrt(Size) - Math.Sqrt(peer.Size));
        double distance = double.MaxNumber(TensorPrimitives.Distance(Sketch, peer.Sketch), least);
        return new(distance * distance, Size, peer.Size);
    }
}

/// <summary>Requests consecutive blocks of a worker's last model; see <see cref="BlockCodec"/>.</summary>
/// <param name="Sequence">The number of the snapshot in its <see cref="MergeProfile"/>.</param>
/// <param name="IsResidual">true for the residual; false for the weights.</param>
/// <param name="First">The index of the first block.</param>
/// <param name="End">The index after the last block.</param>
/// <param name="Bytes">The response ends early with the block that reaches this size.</param>
internal readonly record struct BlocksRequest(ulong Sequence, bool IsResidual, int First, int End, int Bytes) : IMessage
{
    // The limits of a response, which is encoded while the caller's timeout runs.
    public const int MaxBytes = 4 << 20;
    public const int MaxBlocks = 4096;

    public MessageType Type => MessageType.BlocksRequest;

    /// <summary>Whether the residual is quantized more finely, because it is subtracted from a copy instead of being averaged.</summary>
    public bool IsFine { get; init; }

    public static BlocksRequest Read(ICall call, int blocks) => call.Read(Schema.BlocksRequest.Parser, fields =>
    {
        int first = Untrusted.Number(fields.First, blocks);
        int end = Untrusted.Number(fields.End, blocks);
        Untrusted.Require(end - first is > 0 and <= MaxBlocks && fields.MaxBytes is > 0 and <= MaxBytes);
        return new BlocksRequest(fields.Sequence, fields.IsResidual, first, end, fields.MaxBytes) { IsFine = fields.IsFine };
    });

    public void Write(ref WireWriter writer) => writer.Message(new Schema.BlocksRequest
    {
        Sequence = Sequence,
        IsResidual = IsResidual,
        First = First,
        End = End,
        MaxBytes = Bytes,
        IsFine = IsFine,
    });
}
