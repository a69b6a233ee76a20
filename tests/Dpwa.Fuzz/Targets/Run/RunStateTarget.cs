using Dpwa.Checkpoints;
using Dpwa.Fuzz.Targets.Frames;
using Dpwa.Hosting;
using Dpwa.Membership;
using Dpwa.Progress;
using Dpwa.Replication;
using Dpwa.Simulation.Machines;
using Dpwa.StateTransfer;
using Dpwa.Transport.Wire;

namespace Dpwa.Fuzz.Targets.Run;

/// <summary>
/// The state of a run in a checkpoint, before its Base64. Promise: it is reported as damaged, or a worker continues from it, and can load
/// the state that it saves next.
/// </summary>
internal sealed class RunStateTarget : FuzzTarget
{
    private static readonly DpwaOptions Options = new() { Workers = [new("w1", "virtual", 1), new("w2", "virtual", 2)] };

    private static RunDescription Described =>
        Manifest.TryDecode(FrameBytes.Body("manifest"))!.Run with { Members = MembershipFormat.TryDecode(FrameBytes.Fields("heartbeat"))! };

    public override string Name => "run-states";

    public override IReadOnlyList<byte[]> Words { get; } = [.. Texts("\u0002w1", "\u0002w2"), .. RecordTarget.Numbers];

    public override IEnumerable<byte[]> Seeds() =>
        from ledger in new LedgerTarget().Seeds().Select(seed => LedgerTarget.Decode(seed)!)
        select Protobuf.Encode(new Schema.RunCheckpoint { Ledger = ledger.ToSchema(), Run = Described.ToSchema() });

    public override bool Check(byte[] input)
    {
        var state = new CheckpointState(Clock: 3, Step: 3, Convert.ToBase64String(input));
        if (CheckpointCodec.ProblemOf(state) is { } problem)
        {
            ForPeople.Check(problem);
            return false;
        }

        var cluster = new VirtualCluster(Options, FrameBytes.Layout, seed: 1);
        WorkerParts worker = cluster[0].Worker;
        CheckpointCodec.Import(state, worker.Ledgers, worker.Handover);
        cluster.UpdateSend(0, loss: 1);
        cluster.UpdateWait(0, loss: 1);
        Require(
            CheckpointCodec.ProblemOf(CheckpointCodec.Capture(worker.Ledgers, worker.Handover).Value) is null,
            "the next checkpoint is damaged");
        return true;
    }

    /// <summary>Includes two workers.</summary>
    public override long MaxAllocated(int length) => 2 * 1024 * 1024 + 256L * length;
}
