using Dpwa.Model;

namespace Dpwa.Methods.OneWay;

/// <summary>Runs a one-way method for a model on a device, without blocking the training thread.</summary>
/// <remarks>
/// Two <i>jobs</i> take turns. A job applies pending changes, and then reads the blocks that are due. The training thread only queues it.
/// The thread that reports its completion visits the blocks, and prepares the job again. While a block is being read, its changes stay
/// pending, so that the visit knows exactly which changes its copy lacks.
/// </remarks>
internal sealed class DeviceStaging
{
    /// <summary>The share of a step that visits may take on the background thread.</summary>
    private const double MaxShare = 0.5;

    /// <summary>_work is held while a job is processed. _lock is taken after it, and is the only lock that a step takes.</summary>
    private readonly Lock _work = new(), _lock = new();

    private readonly MethodParts _parts;
    private readonly IDeviceQueue _device;
    private readonly MethodRunner _runner;
    private readonly StepSamples _samples;
    private readonly bool[] _isRead;

    // Each job is in one of these, except while it is processed.
    private readonly Queue<DeviceJob> _idle = [], _ready = [], _queued = [];

    private volatile bool _isRunning;

    /// <summary>The block at which the last job ran out of room. The next one starts there, so that no block starves.</summary>
    private int _nextChanged;

    public DeviceStaging(MethodParts parts, IDeviceQueue device, MethodRunner runner, StepSamples samples)
    {
        (_parts, _device, _runner, _samples, _isRead) = (parts, device, runner, samples, new bool[runner.Blocks.Length]);
        for (int job = 0; job < 2; job++)
            _idle.Enqueue(new(device, runner.Blocks, samples, firstBuffer: 2 * job));
        device.Arrived = Arrived;
    }

    /// <summary>Whether jobs are being prepared.</summary>
    public bool IsRunning => _isRunning;

    /// <summary>Whether the last step found no job ready, so that its samples are unknown.</summary>
    public bool HasSkippedStep { get; private set; }

    /// <summary>Prepares the first jobs, unless the model needs the training thread.</summary>
    public void Start()
    {
        if (!_device.CanQueue || _parts.Live.HasInfinities)
            return;

        // A buffer of 16-bit weights makes twice its size in float32 changes.
        _runner.AllowPending(2L * _device.BufferBytes);
        lock (_work)
        {
            _isRunning = true;
            while (_idle.TryDequeue(out DeviceJob? job))
                Prepare(job);
        }
    }

    /// <summary>Queues the next job, if one is ready. Returns false if the device refuses it.</summary>
    public bool TryQueue()
    {
        DeviceJob? job;
        lock (_lock)
        {
            HasSkippedStep = !_ready.TryDequeue(out job);
            if (job is null)
                return true;
            job.Ticket = _parts.Live.NextTicket();
            _queued.Enqueue(job);
        }

        // After an exception, it is unknown which changes were applied. No later job may complete this one, so the next step pauses.
        job.IsLost = true;
        try
        {
            return !(job.IsLost = !_device.TryQueue(job.Transfers, job.Ticket));
        }
        finally
        {
            if (job.IsLost)
                _isRunning = false;
        }
    }

    /// <summary>Stops preparing jobs, and processes those that were queued. Synchronize the device first.</summary>
    public void Pause()
    {
        _isRunning = false;
        lock (_work)
        {
            while (Oldest(long.MaxValue) is { } job)
            {
                if (job.IsLost)
                    Drop(job);
                else
                    Complete(job);
            }
        }
    }

    /// <summary>After <see cref="Pause"/>, runs the jobs that are ready, because their changes are no longer pending.</summary>
    public void Flush()
    {
        if (_ready.Count == 0)
            return;
        while (_ready.Count > 0 && TryQueue())
        {
        }

        _parts.Live.AwaitDevice();
        Discard();
    }

    /// <summary>After <see cref="Pause"/>, drops the jobs that are ready, and marks the blocks that they change for a reset.</summary>
    public void Discard(bool resets = true)
    {
        lock (_work)
        {
            while (_ready.TryDequeue(out DeviceJob? job))
                Drop(job, resets);
            HasSkippedStep = false;
        }
    }

    private void Arrived(long ticket)
    {
        lock (_work)
        {
            while (Oldest(ticket) is { } job)
                Complete(job);
        }
    }

    private DeviceJob? Oldest(long ticket)
    {
        lock (_lock)
            return _queued.TryPeek(out DeviceJob? job) && job.Ticket <= ticket ? _queued.Dequeue() : null;
    }

    private void Complete(DeviceJob job)
    {
        TimeSpan began = _parts.Endpoint.Now;
        VisitRound round = job.Round;
        _samples.Trained(job.SamplesBefore);
        _samples.Corrected(job.SamplesAfter);
        _runner.BeginRound(round);
        foreach ((int block, int offset) in job.Reads)
        {
            _runner.VisitCopy(block, job.Copy(block, offset));
            _isRead[block] = false;
        }

        _runner.EndRound(round, _parts.Endpoint.Now - began);
        if (_isRunning)
            Prepare(job);
        else
            _idle.Enqueue(job);
    }

    private void Prepare(DeviceJob job)
    {
        job.Begin();
        for (int count = 0; count < _isRead.Length; count++, _nextChanged = (_nextChanged + 1) % _isRead.Length)
        {
            if (!_isRead[_nextChanged] && _runner.Affects(_nextChanged) && !_runner.TryHandOver(_nextChanged, job.Sink))
                break;
        }

        job.EndChanges();
        job.Round = _runner.NextRound(MaxShare * _parts.Policies.Step, block => !_isRead[block] && (_isRead[block] = job.TryRead(block)));
        lock (_lock)
            _ready.Enqueue(job);
    }

    private void Drop(DeviceJob job, bool resets = true)
    {
        foreach ((int block, _) in job.Reads)
            _isRead[block] = false;
        foreach (int block in resets ? job.Changed : [])
            _runner.Reset(block);
        _idle.Enqueue(job);
    }
}
