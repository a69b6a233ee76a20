using System.Runtime.InteropServices;
using Dpwa.Model;
using Dpwa.Replicas;

namespace Dpwa.Methods.Pairwise;

/// <summary>Keeps a model on a device in sync with the replica, without blocking the training thread.</summary>
/// <remarks>
/// <para>
/// The training thread only queues two operations: the <i>corrections</i> that other threads have prepared, <c>x ← x +
/// (newest − synced)</c>, and a <i>read</i> of the model. When a read completes, the thread that reports it
/// publishes the training progress, <c>newest ← newest + (x − synced)</c>.
/// </para>
/// <para>
/// Both operations preserve the worker's effective model, <c>x + newest − synced</c>. This requires that a block is in at
/// most one correction and one read at a time, in that order. A dropped read or correction loses nothing, because the next
/// one includes it.
/// </para>
/// </remarks>
internal sealed class AsyncStaging
{
    private const int Reads = 2;

    /// <summary>
    /// _work is held during long passes over blocks. _lock is taken after it, is held briefly, and is the only lock that a
    /// step takes. Other threads hold both to change a field.
    /// </summary>
    private readonly Lock _work = new(), _lock = new();
    private readonly IDeviceQueue _device;
    private readonly Replica _replica;
    private readonly ReplicaClock _clock;
    private readonly Action _beginExchange;
    private readonly Func<int, bool> _tryClaim;

    // Each buffer is in exactly one of these collections, except while a correction is being written to it.
    private readonly Stack<StagedBlocks> _freeReads = [], _freeCorrections = [];
    private readonly List<StagedBlocks> _prepared = [];
    private readonly List<Queued> _queued = [];

    /// <summary>For each block, the transfers that it is part of.</summary>
    private readonly Uses[] _uses;

    private readonly List<DeviceTransfer> _transfers = [];
    private long _ticket;
    private bool _isRunning;
    private volatile bool _hasFoundNotFinite;

    /// <param name="device">The device.</param>
    /// <param name="replica">The replica.</param>
    /// <param name="clock">The worker's clock.</param>
    /// <param name="beginExchange">Begins the exchange of a step; see <see cref="TryDeferExchange"/>.</param>
    public AsyncStaging(IDeviceQueue device, Replica replica, ReplicaClock clock, Action beginExchange)
    {
        (_device, _replica, _clock, _beginExchange, _uses) = (device, replica, clock, beginExchange, new Uses[replica.Layout.Grid.Count]);
        (_tryClaim, device.Arrived) = (TryClaimForCorrection, Arrived);
        for (int index = IDeviceQueue.Buffers - 1; index >= 0; index--)
            (index < Reads ? _freeReads : _freeCorrections).Push(replica.CreateStaged(device, index, isRead: index < Reads));
    }

    [Flags]
    private enum Uses : byte
    {
        None = 0,
        Read = 1,

        /// <summary>A correction that has not been queued on the device yet, so a read would miss it.</summary>
        Prepared = 2,
        Added = 4,
    }

    /// <summary>Whether the device can queue transfers, and its buffers hold the whole model.</summary>
    public bool CanQueue => _device.CanQueue && _device.BufferBytes - _replica.SampleBytes >= _replica.Layout.PayloadLength;

    /// <summary>Whether a read has had a NaN or an infinity since the last <see cref="Stop"/>.</summary>
    public bool HasFoundNotFinite => _hasFoundNotFinite;

    /// <summary>Whether the last step queued no transfers, so that its samples are unknown too.</summary>
    public bool HasSkippedStep { get; private set; }

    /// <summary>
    /// Queues the transfers of a step. If the earlier reads are still being published, the step has none. Returns false if the device
    /// refuses, so that the step needs a sync.
    /// </summary>
    public bool TryQueue(long ticket, double loss)
    {
        lock (_lock)
        {
            _isRunning = true;
            HasSkippedStep = _freeReads.Count == 0;
            if (HasSkippedStep)
                return true;
            _ticket = ticket;
            Plan(_freeReads.Pop(), loss);
        }

        // After an exception, it is unknown which corrections were applied. Assume all were: losing one is safer than
        // applying it twice.
        bool? isQueued = null;
        try
        {
            isQueued = _device.TryQueue(CollectionsMarshal.AsSpan(_transfers), _ticket);
            return isQueued.Value;
        }
        finally
        {
            if (isQueued != true)
                Withdraw(areAdded: isQueued is null);
        }
    }

    /// <summary>
    /// Defers a step's exchange until the last read has been published, so that peers do not get an older model.
    /// Returns false if no read is pending.
    /// </summary>
    public bool TryDeferExchange()
    {
        lock (_lock)
        {
            if (_queued.Count > 0)
                _queued[^1] = _queued[^1] with { BeginsExchange = true };
            return _queued.Count > 0;
        }
    }

    /// <summary>Prepares corrections for the blocks that exchanges have changed, as far as there are buffers.</summary>
    public void PrepareCorrections()
    {
        lock (_work)
        {
            for (bool hasMore = true; hasMore && _replica.HasRemoteUpdates && TakeCorrection() is { } correction;)
            {
                int before = correction.Blocks.Count;
                hasMore = _replica.WriteCorrection(correction, _tryClaim) && correction.Blocks.Count > before;
                lock (_lock)
                {
                    if (correction.Blocks.Count > 0)
                        _prepared.Add(correction);
                    else
                        _freeCorrections.Push(correction);
                }
            }
        }
    }

    /// <summary>
    /// Completes all transfers before a sync, and pauses until the next <see cref="TryQueue"/>. Synchronize the device
    /// first.
    /// </summary>
    public void Stop()
    {
        lock (_work)
        {
            Finish(_ticket);
            (_isRunning, _hasFoundNotFinite, HasSkippedStep) = (false, false, false);
            foreach (StagedBlocks correction in _prepared)
                End(correction, isAdded: false);
            _prepared.Clear();
        }
    }

    private void Arrived(long ticket)
    {
        bool beginsExchange;
        lock (_work)
            beginsExchange = Finish(ticket);
        if (beginsExchange)
            _beginExchange();
        PrepareCorrections();
    }

    /// <summary>Lists the transfers of a step: samples, the corrections, the samples again, and the model.</summary>
    private void Plan(StagedBlocks read, double loss)
    {
        bool isCorrected = _prepared.Count > 0;
        _transfers.Clear();
        _replica.ListSamples(_transfers, read, isCorrected: false);
        foreach (StagedBlocks correction in _prepared)
        {
            correction.ListTransfers(_transfers, isRead: false);
            foreach (int block in correction.Blocks)
                _uses[block] = Uses.Added;
            _clock.Corrected(correction.Ledger);
            _queued.Add(new(correction, _ticket));
        }

        _prepared.Clear();
        if (isCorrected)
            _replica.ListSamples(_transfers, read, isCorrected: true);
        for (int block = 0; block < _uses.Length; block++)
        {
            if ((_uses[block] & (Uses.Read | Uses.Prepared)) != Uses.None)
                continue;
            _uses[block] |= Uses.Read;
            read.Add(block);
        }

        read.ListTransfers(_transfers, isRead: true);
        _clock.LiveLedger(read.Ledger);
        _queued.Add(new(read, _ticket) { Read = (loss, isCorrected) });
    }

    private bool TryClaimForCorrection(int block)
    {
        lock (_lock)
        {
            if (_uses[block] != Uses.None)
                return false;
            _uses[block] = Uses.Prepared;
            return true;
        }
    }

    /// <summary>Returns a free buffer, or else the last prepared one to append to.</summary>
    private StagedBlocks? TakeCorrection()
    {
        lock (_lock)
        {
            if (!_isRunning)
                return null;
            if (_freeCorrections.TryPop(out StagedBlocks? free) || _prepared.Count == 0)
                return free;
            StagedBlocks last = _prepared[^1];
            _prepared.RemoveAt(_prepared.Count - 1);
            return last;
        }
    }

    /// <summary>
    /// Applies the transfers up to a ticket to the replica. Returns true if a deferred exchange was waiting for them.
    /// </summary>
    private bool Finish(long ticket)
    {
        bool beginsExchange = false;
        while (Oldest(ticket) is { } oldest)
        {
            if (oldest.Read is var (loss, isCorrected))
                _hasFoundNotFinite |= !_replica.PublishRead(oldest.Blocks, loss, isCorrected);
            else
                _replica.EndCorrection(oldest.Blocks, isAdded: true);
            lock (_lock)
            {
                beginsExchange |= _queued[0].BeginsExchange;
                _queued.RemoveAt(0);
                Free(oldest.Blocks, oldest.Read is null ? Uses.Added : Uses.Read);
            }
        }

        return beginsExchange;
    }

    private Queued? Oldest(long ticket)
    {
        lock (_lock)
            return _queued.Count > 0 && _queued[0].Ticket <= ticket ? _queued[0] : null;
    }

    /// <summary>Rolls back the transfers of the last ticket, which will never complete.</summary>
    private void Withdraw(bool areAdded)
    {
        lock (_work)
        {
            for (; _queued.Count > 0 && _queued[^1].Ticket == _ticket; _queued.RemoveAt(_queued.Count - 1))
            {
                if (_queued[^1].Read is null)
                    End(_queued[^1].Blocks, areAdded);
                else
                    Free(_queued[^1].Blocks, Uses.Read);
            }
        }
    }

    private void End(StagedBlocks correction, bool isAdded)
    {
        _replica.EndCorrection(correction, isAdded);
        Free(correction, Uses.Prepared | Uses.Added);
    }

    private void Free(StagedBlocks blocks, Uses use)
    {
        foreach (int block in blocks.Blocks)
            _uses[block] &= ~use;
        blocks.Clear();
        (use == Uses.Read ? _freeReads : _freeCorrections).Push(blocks);
    }

    /// <summary>A correction or a read that has been queued on the device.</summary>
    private readonly record struct Queued(StagedBlocks Blocks, long Ticket)
    {
        public (double Loss, bool IsCorrected)? Read { get; init; }

        public bool BeginsExchange { get; init; }
    }
}
