using Dpwa.FinalMerge;
using Dpwa.Fuzz.Targets.Frames;
using Dpwa.Membership;
using Dpwa.Transport.Wire;

namespace Dpwa.Fuzz.Targets.Run;

/// <summary>
/// The record in a heartbeat. Promises: whatever record a worker accepts, it can merge it, decide its next step and write a summary for
/// people, and its own peers accept the record that follows.
/// </summary>
internal sealed class RecordTarget : FuzzTarget
{
    public override string Name => "records";

    public override IReadOnlyList<byte[]> Words { get; } =
        [.. Texts("\u0002w1", "\u0002w2", "\u0002w3", "\u001b[2J", "\u202E"), .. Numbers];

    /// <summary>The largest numbers of several fields.</summary>
    public static IEnumerable<byte[]> Numbers => new[] { int.MaxValue, uint.MaxValue, 1L << 40, 1L << 52, 1L << 53 }.Select(number =>
    {
        byte[] bytes = new byte[WireWriter.MaxNumber];
        var writer = new WireWriter(bytes);
        writer.Number(number);
        return bytes[..writer.Length];
    });

    public override IEnumerable<byte[]> Seeds() => [FrameBytes.Fields("heartbeat").ToArray(), FrameBytes.Fields("goodbye").ToArray()];

    public override bool Check(byte[] input)
    {
        if (MembershipFormat.TryDecode(input) is not { } theirs)
            return false;
        var record = new MembershipTable(new("w2", 1) { Incarnation = 2, Stage = RunStage.Finished });
        record.Merge(theirs);
        record.Tick();
        EndRules.Next(
            MergeView.Of(record.ToSnapshot(), awaitsSuspects: true), (EndEvent)(input.Length % Enum.GetValues<EndEvent>().Length));
        FinalModel? final = theirs.Entries.Select(one => one.Entry.Announced).FirstOrDefault();
        FinalTotals totals = final?.Totals ?? new FinalTotals(TimeSpan.FromMinutes(1), TimeSpan.Zero, double.NaN);
        RunSummary summary = Summaries.Of(record.ToSnapshot(), ["w1", "w2"], new(), final, endedBy: null, totals);
        ForPeople.Check(string.Join('\n', LastLines.Of(summary)), lines: true, longest: 2000 + 4 * input.Length);
        ForPeople.Check(summary.ToString(), lines: true, longest: 2000 + 4 * input.Length);

        byte[] own = MembershipFormat.Encode(record.ToMessage());
        Require(own.Length + byte.MaxValue <= Envelope.MaxContent, "a record is too long to be passed on");
        Require(MembershipFormat.TryDecode(own) is not null, "peers reject this worker's record");
        return true;
    }

    /// <summary>Two bytes can make the parser create an entry of a membership table.</summary>
    public override long MaxAllocated(int length) => 256 * 1024 + 128L * length;
}
