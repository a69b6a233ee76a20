using Dpwa.Progress;
using Dpwa.Replication;
using Dpwa.Tensors.Staging;

namespace Dpwa.Methods.AdPsgd;

/// <summary>
/// Syncs a model on a device with the replica: it adds the <i>correction</i> <c>x ← x + (newest − synced)</c>, and then reads the whole
/// model, whose progress is published when it has arrived. A correction depends on the last read, so there is only one such job.
/// </summary>
internal sealed class SyncJob : IDeviceJob
{
    private readonly Replica _replica;
    private readonly LiveModel _live;
    private readonly WeightSampler _samples;
    private readonly HostBuffer _read;
    private readonly HostBuffer _correction;
    private readonly DeviceTransfer[] _correctAndRead;
    private readonly DeviceTransfer[] _readOnly;
    private readonly Ledger _ledger = new();
    private double _loss;

    /// <summary>The lease of the snapshot that the correction leads to; null if there is no correction.</summary>
    private Snapshot? _target;

    public SyncJob(Replica replica, LiveModel live, IDeviceQueue device)
    {
        _replica = replica;
        _live = live;
        _samples = live.Samples;
        _read = new(device, replica.Layout, Index: 0, Offset: (int)ParameterLayout.Aligned(2 * _samples.Bytes));
        _correction = _read with { Index = 1, Offset = 0 };
        DeviceTransfer[] before = _samples.Transfers(_read.Index, offset: 0);
        DeviceTransfer[] after = _samples.Transfers(_read.Index, _samples.Bytes);
        _correctAndRead = [.. before, .. _correction.Transfers(isRead: false), .. after, .. _read.Transfers(isRead: true)];
        _readOnly = [.. before, .. _read.Transfers(isRead: true)];
    }

    /// <summary>Whether a buffer holds the whole model.</summary>
    public bool Fits => _read.Device.BufferBytes >= _read.Offset + _read.Layout.PayloadLength;

    /// <summary>Whether a read has had a NaN or an infinity.</summary>
    public bool HasFoundNotFinite { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    public void Prepare()
    {
        Drop(isLost: false);
        _target = _replica.WriteCorrection(_correction);
    }

    public ReadOnlySpan<DeviceTransfer> Begin()
    {
        if (_target is not null)
            _replica.Ledgers.MergeIntoLive(_target.Ledger);
        _replica.Ledgers.LiveLedger(_ledger);
        _loss = _live.Loss;
        return _target is null ? _readOnly : _correctAndRead;
    }

    public void Complete()
    {
        Span<byte> samples = _read.Device.Buffer(_read.Index);
        _samples.RecordStep(samples);
        if (_target is not null)
            _samples.RecordCorrection(samples[_samples.Bytes..]);
        HasFoundNotFinite |= !_replica.PublishRead(_read, _target, _ledger, _loss).IsFinite;
        Drop(isLost: false);
    }

    /// <summary>Releases the snapshot. The next correction or sync includes whatever this one has not brought.</summary>
    public void Drop(bool isLost) => Interlocked.Exchange(ref _target, null)?.Dispose();

    /// <summary>A payload in a host buffer of the device.</summary>
    private sealed record HostBuffer(IDeviceQueue Device, ParameterLayout Layout, int Index, int Offset) : IParameterSet
    {
        public Span<byte> Segment(int index) => Device.Buffer(Index).Slice(OffsetOf(index), (int)Layout.Tensors[index].ByteLength);

        public IEnumerable<DeviceTransfer> Transfers(bool isRead) => Layout.Tensors.Select((tensor, i) => new DeviceTransfer(
            isRead ? TransferAction.Read : tensor.Addition, new(i, 0, (int)tensor.ByteLength), Index, OffsetOf(i)));

        private int OffsetOf(int tensor) => Offset + (int)Layout.Offset(tensor);
    }
}
