using System.Runtime.CompilerServices;
using Dpwa.Averaging;
using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Protocol;
using Dpwa.Rpc;

namespace Dpwa.Algorithms;

/// <summary>
/// Gossip averaging (AD-PSGD, arXiv 1710.06952). Two workers tell each other their shared states ŝ, and each moves its own
/// half-way: <c>s_i ← s_i + ½(ŝ_j − ŝ_i)</c> and <c>s_j ← s_j + ½(ŝ_i − ŝ_j)</c>. The trainer waits for that only if the workers'
/// data differ.
/// </summary>
internal sealed class AdPsgd(Worker worker, Replica state) : IExchange
{
    private readonly MemorySharing _sharing = new(worker);
    private readonly ReceiveBuffers _buffers = new();
    private readonly DifferenceExchange _differing = new(worker);

    // The trainer may publish its progress meanwhile, which is added afterwards. 16-bit values would then be rounded twice.
    private readonly bool _averagesOnArrival = worker.Layout!.Tensors.All(tensor => tensor.Type.Size() > 2);
    private ulong _takeover;
    private bool _hasCompared;

    /// <summary>The peer that this worker is asking; 0 if it asks none.</summary>
    private ulong _asked;
    private bool _hasAnswer;
    private bool _isAnswering;

    /// <summary>
    /// Whether the workers seem to train on different data: both this one and the last peer notice a drift. If only this one does, or the
    /// peer refuses its model, something is wrong with it.
    /// </summary>
    public bool DataDiffer => worker.HasDrift && HasPeerDrift;

    /// <summary>
    /// Whether the last peer notices a drift. Those of a slow worker do so long before itself, because they take more steps.
    /// </summary>
    public bool HasPeerDrift { get; private set; }

    /// <summary>
    /// Called after each exchange, for tests and tools, with the peer's message, this worker's state that has crossed it, and the
    /// next one.
    /// </summary>
    public Action<MessageHeader, Snapshot, Snapshot?>? Exchanged { get; set; }

    /// <inheritdoc/>
    public bool IsAnswering => _isAnswering;

    /// <inheritdoc/>
    public bool IsFree => !_isAnswering && worker.Newest is not null;

    /// <inheritdoc/>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<Failure> ExchangeAsync(PeerRecord peer)
    {
        Failure failure = await _sharing.AgreeAsync(peer).ConfigureAwait(false);
        if (failure.Text is not null)
            return failure;
        TimeSpan began = worker.Now;
        using Snapshot own = BeginToAsk(peer.Id);
        MessageHeader offer = Offer(peer.Id, own);
        using ResponseLease answer = await worker.Connections.AskAsync(peer, offer).ConfigureAwait(false);
        try
        {
            if (answer.Failure.Text is not null)
                return answer.Failure;
            lock (worker.Gate)
                _hasAnswer = true;
            return await AverageAsync(answer.Link!, own, offer, began).ConfigureAwait(false);
        }
        catch (TransportException e) when (e.Failure.Kind == FailureKind.TimedOut)
        {
            lock (worker.Gate)
                _differing.TimedOut(peer.Id, worker.Now - began);
            throw;
        }
        finally
        {
            lock (worker.Gate)
                (_asked, _hasAnswer) = (0, false);
        }
    }

    /// <inheritdoc/>
    public async ValueTask AnswerAsync(Link link)
    {
        if (link.Memory is null && worker.Options.Transport == TransportChoice.SharedMemory)
        {
            link.Refuse(RefusalReason.NotShared);
            return;
        }

        using Snapshot? own = TryBeginToAnswer(link);
        if (own is null)
        {
            link.Refuse(RefusalReason.Busy);
            return;
        }

        try
        {
            MessageHeader answer = _differing.Decide(link, own, Offer(link.Peer, own) with { Type = MessageType.Accepted });
            link.Answer(answer);
            await AverageAsync(link, own, answer, worker.Now).ConfigureAwait(false);
        }
        finally
        {
            lock (worker.Gate)
                _isAnswering = false;
        }
    }

    /// <summary>
    /// Both sides do this once they have agreed: the states cross, and each side averages. That counts only if both have arrived.
    /// </summary>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    private async ValueTask<Failure> AverageAsync(Link link, Snapshot own, MessageHeader mine, TimeSpan began)
    {
        double factor = worker.FactorFor(own, link.Theirs);
        using IncomingPayload theirs = MemoryFor(own, factor, isInMemory: link.Memory is not null);
        bool isOwn = mine.Type == MessageType.Offer, isDifference = (isOwn ? link.Theirs : mine).Codec == PayloadCodec.Difference;
        if (isDifference)
            theirs.QuantizedTransfer = await _differing.AgreeAsync(link, own, mine).ConfigureAwait(false);

        // If the connection breaks or falls silent, these two throw, and the state stays as it was.
        Failure failure = await link.Transfer.SwapAsync(own, theirs).ConfigureAwait(false);
        bool isConfirmed = await link.Transfer.ConfirmAsync(isGood: failure.Text is null).ConfigureAwait(false);
        if (failure.Text is not null)
            return failure;
        if (!isConfirmed)
            return new(FailureKind.Checksum, $"{link.PeerName} could not use the parameters: they were damaged in transit");
        bool isRefused = Apply(link, theirs, own, factor, began, isOwn);

        lock (worker.Gate)
        {
            worker.Pace.Exchanged(worker.Now - began, link.Memory is null ? isDifference : null, isOwn);
            _differing.Exchanged(link.Peer, theirs.QuantizedTransfer, isRefused);
        }

        return default;
    }

    /// <summary>
    /// Returns the memory for the peer's state: that of this worker's next one, where it is averaged while it arrives, if the two
    /// simply average.
    /// </summary>
    private IncomingPayload MemoryFor(Snapshot own, double factor, bool isInMemory)
    {
        if (_averagesOnArrival && factor == 0.5)
        {
            lock (worker.Writer)
            {
                if (state.TryReceive(own, isInMemory) is { } mean)
                    return mean;
            }
        }

        return _buffers.Rent(worker.Layout!);
    }

    /// <summary>
    /// Completes and publishes the next state, with the peer's payload, which may have been averaged while it arrived. Returns true if the
    /// peer's model is refused because it is too far away.
    /// </summary>
    private bool Apply(Link link, IncomingPayload payload, Snapshot own, double factor, TimeSpan began, bool isOwn)
    {
        ref readonly MessageHeader theirs = ref link.Theirs;
        double? timesTooFar = null;
        bool isApplied, hasOtherWeights;
        lock (worker.Writer)
        {
            // This worker has taken over a trained model since it offered its own. The mean with its former one must not change that.
            if (factor == 0.5 && own.Sequence < _takeover)
                return false;
            Snapshot? next = factor == 0 ? null
                : payload is StreamingAverage mean ? state.Finish(mean, theirs, own, out timesTooFar)
                : state.Average(payload, theirs, own, factor, out timesTooFar);
            Exchanged?.Invoke(theirs, own, next);
            isApplied = next is not null || factor == 0;
            hasOtherWeights = payload.QuantizedTransfer is null && IsFromOtherWeights(next, own, theirs);
            if (isApplied)
            {
                lock (worker.Gate)
                {
                    worker.Results.Averaged(link, factor, began, payload.QuantizedTransfer?.ByteLength ?? own.Length, isOwn);
                    Publish(next, theirs, own, factor);
                }
            }
        }

        if (!isApplied)
            Reject(theirs, timesTooFar, isOwn);
        else if (factor == 1)
            worker.Log.Visible.TookOver(worker.NameOf(theirs.Sender), theirs.Clock - own.Clock);
        else if (hasOtherWeights)
            worker.Log.Visible.ModelsFarApart(worker.NameOf(theirs.Sender));
        return timesTooFar is not null;
    }

    /// <summary>Publishes the next state, with a clock that has moved like it. There is none if the peer takes over this model.</summary>
    private void Publish(Snapshot? next, in MessageHeader theirs, Snapshot own, double factor)
    {
        worker.Lineage = own.Version(worker.Incarnation).After(theirs.Version, factor == 0.5 ? null : factor);
        HasPeerDrift = theirs is { HasDrift: true, Refuses: false };
        if (next is null)
            return;
        worker.Clock = factor == 1 ? theirs.Clock : worker.Clock + factor * (theirs.Clock - own.Clock);
        worker.Publish(next, worker.Newest!.Loss);
        _takeover = factor == 1 ? next.Sequence : _takeover;
    }

    /// <summary>Reports why a state that has arrived whole was not averaged. The peer may have averaged.</summary>
    private void Reject(in MessageHeader theirs, double? timesTooFar, bool isOwn)
    {
        string reason = "the average could not be written: readers hold every snapshot, or a value was not finite";
        if (timesTooFar is { } times)
        {
            string peer = worker.NameOf(theirs.Sender), howFar = times < 1e6 ? $"{times:0} times" : "millions of times";
            reason = $"the model of {peer} is suddenly {howFar} further away than usual, so it is not averaged. "
                + "If it does not come back, lower its learning rate or restart it";
            DpwaMeter.PeerTooFar(worker.Name);
            worker.Log.Once("too far", peer)?.PeerTooFar(reason);
        }
        else
        {
            worker.OneSided(theirs.Sender, reason);
        }

        if (isOwn)
        {
            lock (worker.Gate)
                worker.Results.Rejected(theirs, reason);
        }
    }

    /// <summary>
    /// Checks once, in the first exchange, whether the workers started from different weights, because they would learn badly
    /// without any other symptom.
    /// </summary>
    private bool IsFromOtherWeights(Snapshot? next, Snapshot own, in MessageHeader theirs)
    {
        // After more steps, training alone explains the distance.
        const double maxSteps = 20;
        if (_hasCompared || next is null)
            return false;
        _hasCompared = true;
        return Math.Max(own.Clock, theirs.Clock) <= maxSteps && state.HaveDifferentOrigins(next, own);
    }

    private MessageHeader Offer(ulong peer, Snapshot own)
    {
        lock (worker.Gate)
        {
            return worker.Message(MessageType.Offer, peer, own) with
            {
                Flags = (uint)ExchangeKind.Swap,
                Codec = _differing.Wanted(peer),
                Refuses = _differing.HasRefused(peer),
            };
        }
    }

    private Snapshot BeginToAsk(ulong peer)
    {
        lock (worker.Gate)
        {
            _asked = peer;
            return worker.Newest!.Lease();
        }
    }

    /// <summary>
    /// Returns this worker's state for an exchange that a peer wants; null if it is busy. While it waits for an answer itself, it
    /// still accepts others: otherwise, workers in lockstep would all refuse each other. It may then be in two exchanges, which does
    /// no harm, because each adds only the difference of the states that have crossed. Only if two workers ask each other, on two
    /// connections, one of them refuses.
    /// </summary>
    private Snapshot? TryBeginToAnswer(Link link)
    {
        lock (worker.Gate)
        {
            bool isAskingElsewhere = _asked != 0 && !link.IsAskedInstead;
            if (!IsFree || worker.IsFinal || (isAskingElsewhere && (_hasAnswer || (link.Peer == _asked && link.Peer > worker.Id))))
                return null;
            _isAnswering = true;
            return worker.Newest!.Lease();
        }
    }
}
