using Dpwa.Execution;
using Dpwa.Peers;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.Tensors;
using Dpwa.Transport.Wire;

namespace Dpwa.Methods.OneWay;

/// <summary>Keeps a copy of a shared anchor up to date from the workers' broadcasts, in a process that does not train.</summary>
/// <remarks>
/// <para>
/// Like a worker, it goes on after a few lost packets, and its ledger shows what they stood for. It stops at the first <i>gap</i>: many
/// missing steps, an outlier, or a packet of other weights. The copy then stays as it is until the next download, which calls
/// <see cref="Hold"/>, <see cref="Arrived"/> for each fragment, and <see cref="Follow"/>.
/// </para>
/// <para>
/// During a download, a packet is held until the source has it too. Later fragments then contain it, and it is applied to the earlier ones.
/// </para>
/// </remarks>
internal sealed class AnchorFollower(WorkerContext context, OneWayMethod method)
{
    private readonly Lock _lock = new();
    private readonly Dictionary<ulong, (ushort Sequence, long Step)> _lastPackets = [];
    private readonly List<(Origin Origin, Frame Packet)> _held = [];

    /// <summary>The steps of each worker up to which the copy has all packets.</summary>
    private readonly Ledger _heard = new();

    /// <summary>The steps in the copy during its download.</summary>
    private readonly Ledger _contents = new();

    /// <summary>The ledger of the current packet.</summary>
    private readonly Ledger _packetLedger = new();
    private Target? _target;
    private ReplicaLedgers? _ledgers;
    private long _bytesLeftToHold;
    private double _cycleEndsAt;
    private volatile bool _isIntact;

    /// <summary>Whether there has been no gap since the last <see cref="Hold"/>.</summary>
    public bool IsIntact => _isIntact;

    /// <summary>Lets go of the copy, and holds packets up to a number of bytes from now on.</summary>
    public void Hold(long maxBytes)
    {
        lock (_lock)
        {
            Stop();
            _bytesLeftToHold = maxBytes;
            _isIntact = true;
        }
    }

    /// <summary>Applies the packets that the source of a download had when it sent a fragment. Call it between two fragments.</summary>
    public void Arrived(Snapshot anchor, ModelInfo source, Ledger ledger)
    {
        lock (_lock)
        {
            if (_isIntact && _target is null)
                Begin(anchor, source.Version, ledger);
            Release(origin => origin.Step < ledger.Steps[origin.Counter]);
        }
    }

    /// <summary>Applies all packets from now on, and counts their steps in the clock of the complete copy.</summary>
    public void Follow(ReplicaLedgers ledgers)
    {
        lock (_lock)
        {
            _ledgers = ledgers;
            ledgers.Method = MethodKind.Sparse;
            if (_target is not null)
                ledgers.MergeIntoShared(_contents);
            Release(static _ => true);

            // The changes so far were measured against memory that had not arrived yet.
            _target?.Filter.Reset();
        }
    }

    /// <summary>Leaves the copy as it is.</summary>
    public void Stop()
    {
        lock (_lock)
        {
            _isIntact = false;
            _target = null;
            _ledgers = null;
            Release(static _ => true);
        }
    }

    /// <summary>Receives a worker's broadcast: its sequence number and its packet.</summary>
    public void Hear(PeerRecord worker, ReadOnlySpan<byte> broadcast)
    {
        var reader = new WireReader(broadcast);
        ushort sequence = reader.Fixed<ushort>();
        ReadOnlySpan<byte> packet = reader.Rest;
        int counter = context.Peers.List.IndexOf(worker.Id) % Ledger.Counters;
        lock (_lock)
        {
            ModelInfo status = PacketFormat.ReadStatus(ref reader, _packetLedger);
            if (status.IsFirstPacket)
                _lastPackets.Remove(worker.Id);

            // A worker that is still holding its first updates back sends only its ledger.
            bool isEmpty = status.NewSteps.Count == 0 && reader.Rest.IsEmpty;
            if (isEmpty && !_lastPackets.ContainsKey(worker.Id))
                return;

            long step = _packetLedger.Steps[counter];
            long stepsBefore = (long)_packetLedger.Received[counter] - status.NewSteps.Count;
            var origin = new Origin(worker.Id, counter, step, Follows: PrecedingStep(worker.Id, sequence, step, stepsBefore));
            _lastPackets[worker.Id] = (sequence, step);
            if (!_isIntact)
                return;

            bool isDownloading = _ledgers is null;
            bool isAccepted = isDownloading ? TryHold(origin, packet) : TryApply(origin, packet);
            if (!isAccepted)
                Stop();
        }
    }

    /// <summary>Returns the step up to which the copy must have a worker's packets, so that this one leaves no gap.</summary>
    /// <param name="worker">The sender.</param>
    /// <param name="sequence">The number of the packet.</param>
    /// <param name="step">Its step.</param>
    /// <param name="stepsBefore">The steps for which the sender's earlier packets have stood.</param>
    private long PrecedingStep(ulong worker, ushort sequence, long step, long stepsBefore)
    {
        if (!_lastPackets.TryGetValue(worker, out (ushort Sequence, long Step) last))
            return stepsBefore;
        return sequence == (ushort)(last.Sequence + 1) ? last.Step : step;
    }

    private void Begin(Snapshot anchor, ModelVersion version, Ledger ledger)
    {
        Piece[] blocks = anchor.Layout.Blocks;
        var filter = new ChangeFilter(isOn: true, anchor.Layout.Tensors.Length, largestWeight: float.MaxValue);

        // There are no live weights, and a block that waits for a reset drops their changes.
        var changes = new PendingChanges(blocks, new StripeMap(Count: 1, StripeBits: 0));
        for (int block = 0; block < blocks.Length; block++)
            changes.Reset(block);
        method.Reset(blocks.Length);
        var weightBlock = new WeightBlock(changes, filter, publisher: null, context.Peers, context.Peers.Random);
        _target = new Target(anchor, version, filter, weightBlock);
        _heard.CopyFrom(ledger);
        _contents.CopyFrom(ledger);
        _cycleEndsAt = 0;
    }

    private bool TryHold(Origin origin, ReadOnlySpan<byte> packet)
    {
        var frame = Frame.Of(FrameKind.Direct, [], packet, context.Now);
        _held.Add((origin, frame));
        _bytesLeftToHold -= frame.Buffer.Length;
        return _bytesLeftToHold >= 0;
    }

    private void Release(Predicate<Origin> isDue)
    {
        foreach ((Origin origin, Frame packet) in _held.Where(held => isDue(held.Origin)))
        {
            if (_isIntact)
                _isIntact = TryApply(origin, packet.Buffer.AsSpan(Frame.HeaderSize..packet.Length));
            _bytesLeftToHold += packet.Buffer.Length;
            packet.Dispose();
        }

        _held.RemoveAll(held => isDue(held.Origin));
    }

    private bool TryApply(Origin origin, ReadOnlySpan<byte> packet)
    {
        ModelVersion version = _target!.Version;
        var messages = new WireReader(packet);
        ModelInfo theirs = PacketFormat.ReadStatus(ref messages, _packetLedger);

        // After more steps than that without a listener, the sender's anchor has progress that no packet will carry.
        bool hasGap = origin.Follows - _heard.Steps[origin.Counter] > PeerPresence.MaxOutageSteps;
        if (hasGap || !theirs.Version.HasStartOf(version))
            return false;
        if (!TryReceive(origin, messages))
            return false;

        _heard.Steps[origin.Counter] = Math.Max(_heard.Steps[origin.Counter], _packetLedger.Steps[origin.Counter]);
        if (_ledgers is null)
        {
            _contents.AddUnsentOf(_packetLedger, theirs.NewSteps);
            return true;
        }

        _ledgers.Received(theirs, _packetLedger, workers: int.MaxValue);
        _ledgers.JoinedLate((long)_ledgers.Version.Clock);
        if (theirs.Clock >= _cycleEndsAt)
        {
            _target.Filter.EndCycle(typical: 0);
            _cycleEndsAt = theirs.Clock + method.VisitInterval;
        }

        return true;
    }

    private bool TryReceive(Origin origin, WireReader messages)
    {
        (Snapshot anchor, _, _, WeightBlock block) = _target!;
        while (!messages.IsComplete)
        {
            ReadOnlySpan<byte> message = PacketFormat.ReadMessage(ref messages, anchor.Layout.Blocks.Length, out int index);
            block.Select(anchor, lastResidual: null, index, origin.Id);
            if (messages.HasFailed)
                return false;
            bool isValid = method.Receive(peer: "", block, message);
            if (!isValid || block.TimesUsual > 0)
                return false;
        }

        return true;
    }

    /// <summary>The sender of a packet, its step counter and step, and the step up to which the copy must have its packets.</summary>
    private readonly record struct Origin(ulong Id, int Counter, long Step, long Follows);

    private sealed record Target(Snapshot Anchor, ModelVersion Version, ChangeFilter Filter, WeightBlock Block);
}
