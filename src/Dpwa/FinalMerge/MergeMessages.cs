using System.Numerics.Tensors;
using System.Runtime.InteropServices;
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
/// <param name="Sketch">Its <see cref="ParameterSketch"/>, folded to a kilobyte. Distances have a standard error of 4.4 %.</param>
internal sealed record ModelProfile(ModelInfo Info, Ledger Ledger, bool HasResidual, double Size, float[] Sketch) : IMessage
{
    public const int SketchLength = 256;

    public MessageType Type => MessageType.Profile;

    public ModelHistory History => new(Info.Version, Ledger);

    /// <summary>Describes a snapshot, in two passes over it.</summary>
    public static ModelProfile Of(Snapshot model, in ModelInfo info, bool hasResidual)
    {
        float[] sketch = new float[SketchLength];
        foreach (float[] part in ParameterSketch.Of(model).Chunk(SketchLength))
            TensorPrimitives.Add(sketch, part, sketch);
        var ledger = new Ledger();
        ledger.CopyFrom(model.Ledger);
        return new(info, ledger, hasResidual, ModelDistance.Between(model, model).OwnSize, sketch);
    }

    public static ModelProfile Read(ICall call)
    {
        WireReader fields = call.Message.Fields;
        var ledger = new Ledger();
        var profile = new ModelProfile(
            ModelInfo.Read(call, ref fields, ledger), ledger, fields.Flag(), fields.Fixed<double>(),
            [.. MemoryMarshal.Cast<byte, float>(fields.Take(sizeof(float) * SketchLength))]);
        fields.Require(profile.Size >= 0);
        return call.Valid(profile, fields);
    }

    public void Write(ref WireWriter writer)
    {
        Info.Write(ref writer, Ledger);
        writer.Flag(HasResidual);
        writer.Fixed(Size);
        writer.Bytes(MemoryMarshal.AsBytes(Sketch.AsSpan()));
    }

    /// <summary>Estimates the distance of a peer's model. The sketches lack running statistics, but the norms include them.</summary>
    public ModelDistance DistanceTo(ModelProfile peer)
    {
        double least = Math.Abs(Math.Sqrt(Size) - Math.Sqrt(peer.Size));
        double distance = double.MaxNumber(TensorPrimitives.Distance(Sketch, peer.Sketch), least);
        return new(distance * distance, Size, peer.Size);
    }
}

/// <summary>Requests consecutive blocks of a worker's last model; see <see cref="BlockCodec"/>.</summary>
/// <param name="Sequence">The number of the snapshot in its <see cref="ModelProfile"/>.</param>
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

    public static BlocksRequest Read(ICall call, int blocks)
    {
        WireReader fields = call.Message.Fields;
        var request = new BlocksRequest(
            fields.Fixed<ulong>(), fields.Flag(), (int)fields.Number(blocks), (int)fields.Number(blocks), (int)fields.Number(MaxBytes));
        fields.Require(request.End - request.First is > 0 and <= MaxBlocks && request.Bytes > 0);
        return call.Valid(request with { IsFine = fields.Flag() }, fields);
    }

    public void Write(ref WireWriter writer)
    {
        writer.Fixed(Sequence);
        writer.Flag(IsResidual);
        writer.Number(First);
        writer.Number(End);
        writer.Number(Bytes);
        writer.Flag(IsFine);
    }
}
