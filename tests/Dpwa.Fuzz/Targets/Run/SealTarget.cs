using Dpwa.Cluster.Membership;
using Dpwa.Fuzz.Targets.Frames;
using Dpwa.Run.Ending;

namespace Dpwa.Fuzz.Targets.Run;

/// <summary>The contents of a final model. Promises: those that are accepted can be shown to people, and are passed on unchanged.</summary>
internal sealed class SealTarget : FuzzTarget
{
    public override string Name => "seals";

    public override IReadOnlyList<byte[]> Words { get; } = [.. Texts("\u0002w1", "\u001b[2J", "\u202E"), .. RecordTarget.Numbers];

    public override IEnumerable<byte[]> Seeds() => [FrameBytes.Body("seal").ToArray()];

    public override bool Check(byte[] input)
    {
        if (SealedModel.TryDecode(input) is not { } model)
            return false;
        foreach (string name in NamesIn(model))
            ForPeople.Check(name);
        Require(model.Seal > default(Seal), "a seal is not greater than none");
        Require(
            SealedModel.TryDecode(model.Encode()) is { } again && again.Seal == model.Seal && NamesIn(again).SequenceEqual(NamesIn(model)),
            "a seal changes when it is passed on");
        return true;
    }

    private static IEnumerable<string> NamesIn(SealedModel model) => model.Contributors.Concat(model.Outliers).Concat(model.Stale);
}
