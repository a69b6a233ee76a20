using Dpwa.Progress;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.StateTransfer;

/// <summary>The use of a model that is fetched. The values are part of the protocol.</summary>
internal enum FetchPurpose
{
    /// <summary>A pull, or the download of the final model.</summary>
    Read,

    /// <summary>The sender cannot train or keep the run until it has this model, so gossip gives way to it.</summary>
    Copy,
}

/// <summary>Requests a snapshot, or a fragment of one. It is binary, because the method <c>dpwa</c> sends one in each step.</summary>
/// <param name="Purpose">The use of the model.</param>
/// <param name="Sequence">The number of the snapshot; 0 for the newest.</param>
/// <param name="Fragment">The bytes to send, which start and end at multiples of the tensors' alignment; <c>default</c> for all.</param>
internal readonly record struct FetchRequest(FetchPurpose Purpose = default, ulong Sequence = 0, ByteRange Fragment = default) : IMessage
{
    public MessageType Type => MessageType.Fetch;

    /// <summary>Whether the body is a <see cref="PieceHash"/> for each piece in the fragment, instead of its values.</summary>
    public bool WantsHashes { get; init; }

    public static FetchRequest Read(ICall call)
    {
        WireReader fields = call.Message.Fields;
        var purpose = (FetchPurpose)fields.Number((long)FetchPurpose.Copy);
        var request = new FetchRequest(purpose, fields.Fixed<ulong>(), fields.Fixed<ByteRange>()) { WantsHashes = fields.Flag() };
        fields.Require(!request.WantsHashes || request.Fragment.Length is > 0 and <= PieceHashes.MaxRange);
        return call.Valid(request, fields);
    }

    public void Write(ref WireWriter writer)
    {
        writer.Number((long)Purpose);
        writer.Fixed(Sequence);
        writer.Fixed(Fragment);
        writer.Flag(WantsHashes);
    }

    /// <summary>Returns the bytes to send; null if the fragment is not valid for a layout.</summary>
    public ByteRange? RangeIn(ParameterLayout layout)
    {
        if (Fragment == default)
            return layout.Whole;
        bool isInside = Fragment.Start >= 0 && Fragment.Start < Fragment.End && Fragment.End <= layout.PayloadLength;
        bool isAligned = (Fragment.Start | Fragment.End) % ParameterLayout.Alignment == 0;
        return isInside && isAligned ? Fragment : null;
    }
}

/// <summary>The response to a <see cref="FetchRequest"/>. Its body is the requested part of the model.</summary>
internal readonly record struct SnapshotMessage(ModelInfo Model, Ledger Ledger) : IMessage
{
    public MessageType Type => MessageType.Snapshot;

    /// <summary>Reads the response of a call, and overwrites a ledger with the model's.</summary>
    public static SnapshotMessage Read(ICall call, Ledger ledger)
    {
        WireReader fields = call.Message.Fields;
        return call.Valid(new SnapshotMessage(ModelInfo.Read(call, ref fields, ledger), ledger), fields);
    }

    public void Write(ref WireWriter writer) => Model.Write(ref writer, Ledger);
}
