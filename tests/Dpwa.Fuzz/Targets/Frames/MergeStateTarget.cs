using Dpwa.Algorithms;
using Dpwa.Protocol;

namespace Dpwa.Fuzz.Targets.Frames;

/// <summary>
/// A peer's state in the final merge, with its stage in the first byte. Promise: whatever lists of members a worker accepts, it can
/// compute its place in the tree, and its own peers accept the state that follows.
/// </summary>
internal sealed class MergeStateTarget : FuzzTarget
{
    private static readonly string[] Names = ["w1", "w2", "w3", "w4"];
    private static readonly ulong[] Ids = [.. Names.Select(MessageHeader.IdOf)];

    public override string Name => "merge-states";

    public override IReadOnlyList<byte[]> Words { get; } = [.. Ids.Select(BitConverter.GetBytes), .. Texts(Names)];

    /// <summary>The sender is w3, and this worker w2: its parent, its child, or neither.</summary>
    public override IEnumerable<byte[]> Seeds() =>
        from path in (ulong[][])[[Ids[2]], [Ids[0], Ids[2]], [Ids[1], Ids[2]], [Ids[0], Ids[1], Ids[2]]]
        from stage in Enum.GetValues<MergeStage>()
        let state = MergeState.Of("w3") with { Root = Names[Array.IndexOf(Ids, path[0])], Path = path, Members = Ids.ToHashSet() }
        select (byte[])[(byte)stage, .. state.Encode()];

    public override bool Check(byte[] input)
    {
        if (input is not [byte stage, ..] || Decode(Ids[2], (MergeStage)stage, input.AsSpan(1)) is not { } theirs)
            return false;
        var tree = new MergeTree("w2", Names);
        tree.Find(Ids[2])!.State = theirs;
        foreach (MergeStage own in (MergeStage[])[MergeStage.Waiting, MergeStage.Averaging, MergeStage.Merged])
        {
            tree.Update(own, sequence: 1, tree.State.Mean);
            tree.FindStalling(stall: 100);
            Require(Decode(Ids[1], own, tree.State.Encode())?.IsSameAs(tree.State) is true, "peers reject this worker's state");
        }

        return true;
    }

    private static MergeState? Decode(ulong sender, MergeStage stage, ReadOnlySpan<byte> body) =>
        MergeState.TryDecode(new() { Sender = sender, Flags = (uint)stage, Sequence = 1 }, body);
}
