using Dpwa.Fuzz.Targets.Frames;
using Dpwa.Progress;
using Dpwa.Transport.Wire;

namespace Dpwa.Fuzz.Targets.Run;

/// <summary>
/// The ledger of a peer's model. Promises: one that is accepted contains no more than its plan, names only samples of that plan, and is
/// passed on and stored unchanged.
/// </summary>
internal sealed class LedgerTarget : FuzzTarget
{
    private const int ModelInfoSize = 58;

    public override string Name => "ledgers";

    public override IReadOnlyList<byte[]> Words { get; } = [.. RecordTarget.Numbers];

    /// <summary>A ledger without a plan, and one with a plan.</summary>
    public override IEnumerable<byte[]> Seeds() => [[2, 3, 2, 0, 1, 0], FrameBytes.Fields("offer")[ModelInfoSize..].ToArray()];

    public override bool Check(byte[] input)
    {
        if (Decode(input) is not { } theirs)
            return false;
        Require(theirs.Coverage is >= 0 and <= 1, "a model contains more than its plan");
        if (theirs.Plan.Terms.Data != DataKind.Own)
            Require((theirs.FirstUnread(shard: 0) ?? 0) is >= 0 and var first && first <= theirs.Total, "a cursor is outside of the plan");

        var receiver = new Ledger();
        receiver.AddUnsentOf(theirs);
        Require(Decode(Encode(receiver)) is not null, "a packet makes the ledger of its receiver invalid");

        // These two describe the sender, and not its model.
        theirs.Unsent.Clear();
        theirs.UnlistedGaps = 0;
        var own = new Ledger();
        own.Join(theirs);
        byte[] bytes = Encode(own);
        Require(bytes.AsSpan().SequenceEqual(Encode(theirs)), "an empty ledger does not take all of another");
        Require(Decode(bytes) is { } again && bytes.AsSpan().SequenceEqual(Encode(again)), "a ledger changes when it is passed on");

        // Protocol Buffers omit a zero, and with it its sign.
        Ledger? stored = Protobuf.TryDecode(Protobuf.Encode(own.ToSchema()), Schema.Ledger.Parser, LedgerSchema.From);
        bool hasNegativeZero = bytes.AsSpan().IndexOf(BitConverter.GetBytes(double.NegativeZero)) >= 0;
        Require(stored is not null, "a stored ledger cannot be read");
        Require(hasNegativeZero || bytes.AsSpan().SequenceEqual(Encode(stored!)), "a ledger changes when it is stored");
        return true;
    }

    public static Ledger? Decode(ReadOnlySpan<byte> bytes)
    {
        var ledger = new Ledger();
        var reader = new WireReader(bytes);
        LedgerFormat.Read(ref reader, ledger);
        return reader.IsComplete ? ledger : null;
    }

    private static byte[] Encode(Ledger ledger)
    {
        byte[] bytes = new byte[LedgerFormat.MaxBytes(ledger)];
        var writer = new WireWriter(bytes);
        LedgerFormat.Write(ref writer, ledger);
        return bytes[..writer.Length];
    }
}
