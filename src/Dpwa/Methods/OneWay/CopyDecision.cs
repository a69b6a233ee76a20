using System.Net;
using Dpwa.Execution;
using Dpwa.Peers;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.StateTransfer;
using Dpwa.Transport;

namespace Dpwa.Methods.OneWay;

/// <summary>Asks the <see cref="Reconciler"/> about each packet, and measures what it needs to know. Any thread may call it.</summary>
/// <remarks>A packet carries only recent updates, so it cannot repair a model that has missed many, as after an outage.</remarks>
internal sealed class CopyDecision(WorkerContext context, ReplicaLedgers ledgers, PeerComparison comparison)
{
    /// <summary>The number of packets after which the speed of the links is read again.</summary>
    private const int PacketsPerMeasurement = 64;

    private static readonly Pool<Ledger> Ledgers = new(static () => new Ledger());

    private int _packets;
    private volatile float _stepsPerCopy;

    // The mean share of the model that the links carry in a step, over all measurements.
    private volatile float _meanCopiesPerStep;
    private int _measurements;

    /// <summary>The steps that sending the model takes at the mean rate so far; 0 if that is not known.</summary>
    /// <remarks>The latest rate can be several times lower, as while a peer downloads a model.</remarks>
    public double UsualStepsPerCopy => _meanCopiesPerStep > 0 ? 1 / _meanCopiesPerStep : 0;

    /// <inheritdoc cref="Contender.StepsOfLastCopy"/>
    public long StepsOfLastCopy { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>Counts a packet that has been applied. The links are measured only then, because an outage makes them look slow.</summary>
    public void Applied(INeighbors neighbors)
    {
        if (Interlocked.Increment(ref _packets) % PacketsPerMeasurement != 0 || MeasureCopy(neighbors) is not { } steps)
            return;
        _stepsPerCopy = (float)steps;
        int count = Interlocked.Increment(ref _measurements);
        _meanCopiesPerStep += (float)(1 / steps - _meanCopiesPerStep) / count;
    }

    /// <summary>Returns true if the peers' packets bring a worker that joins late most of a peer's progress; otherwise, false.</summary>
    public bool CatchesUpWith(ModelInfo peer)
    {
        // Within one machine, as after a staggered start, a copy costs next to nothing.
        if (context.Options.MaxUpload is null && context.Peers.Find(peer.Sender)?.Host == IPAddress.Loopback.ToString())
            return false;

        ModelVersion own = ledgers.Version;
        bool isComparable = (own.InitialWeights == default) == (peer.Version.InitialWeights == default);
        if (!isComparable || own.InitialWeights.DifferFrom(peer.Version.InitialWeights))
            return false;

        // Rank 0's anchor becomes the final model, so it must lack nothing. A weight that changed only at the start is never sent again.
        return !ledgers.IsSparse || !own.IsFromFirst;
    }

    /// <summary>Returns Average to apply a packet, KeepOwn to ignore it, or Adopt to copy a model.</summary>
    /// <param name="own">This worker's model.</param>
    /// <param name="theirs">The status of the packet.</param>
    /// <param name="theirLedger">Its ledger.</param>
    /// <param name="neighbors">The links; null if this worker no longer trains.</param>
    public ExchangeAction Decide(in ModelInfo own, in ModelInfo theirs, Ledger theirLedger, INeighbors? neighbors)
    {
        PeerRecord? sender = context.Peers.Record(theirs.Sender);
        int ignored = sender?.IgnoredPackets ?? 0;
        double? stepsPerCopy = _stepsPerCopy > 0 ? _stepsPerCopy : MeasureCopy(neighbors);
        Situation at = comparison.Situation with
        {
            Occasion = Occasion.Packet,
            RoundTrip = neighbors?.RoundTrip ?? TimeSpan.Zero,
            StepsPerTransfer = stepsPerCopy ?? 0,
            IsMeasuringLink = stepsPerCopy is null,
            IgnoredPackets = ignored,
        };

        Ledger ledger = ledgers.SharedLedger(Ledgers.Rent());
        var ownHistory = new Contender(own.Version, ledger) { StepsOfLastCopy = StepsOfLastCopy };
        ExchangeAction action = Reconciler.Decide(ownHistory, new Contender(theirs.Version, theirLedger), at);
        Ledgers.Return(ledger);

        if (action == ExchangeAction.KeepOwn)
            sender?.IgnoredPackets = ignored + 1;
        else if (action == ExchangeAction.Average)
            sender?.IgnoredPackets = 0;
        return action;
    }

    /// <summary>Returns the steps that sending the model takes at the links' usual rate; null if that is not known.</summary>
    private double? MeasureCopy(INeighbors? neighbors)
    {
        double bytesPerStep = (neighbors?.UsualRate() ?? 0) * comparison.Situation.StepTime.TotalSeconds;
        return bytesPerStep > 0 ? context.PayloadBytes / bytesPerStep : null;
    }
}
