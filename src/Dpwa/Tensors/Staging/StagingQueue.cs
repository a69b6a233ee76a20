namespace Dpwa.Tensors.Staging;

/// <summary>A method's transfers in one step on a device: changes of the live model, and reads of it. Jobs are reused.</summary>
internal interface IDeviceJob
{
    /// <summary>Does in the background what can be done before <see cref="Begin"/>.</summary>
    void Prepare();

    /// <summary>Returns the transfers, when the training thread queues the job.</summary>
    ReadOnlySpan<DeviceTransfer> Begin();

    /// <summary>Processes the reads, which have arrived.</summary>
    void Complete();

    /// <summary>Forgets a job that is ready, or a <i>lost</i> one: it has begun, but the device has not accepted it.</summary>
    void Drop(bool isLost);
}

/// <summary>Stages a model on a device without blocking the training thread, which only queues a job that is ready.</summary>
/// <remarks>
/// The thread that reports the completion of a job processes it, and prepares it again. A step that finds no job ready loses nothing,
/// because the next job includes it.
/// </remarks>
/// <param name="device">The device of the model.</param>
/// <param name="synchronize">Waits until the device has finished the step and all queued transfers.</param>
internal sealed class StagingQueue(IDeviceQueue device, Action synchronize)
{
    /// <summary>The ticket that stands for all queued jobs, once the device has finished everything.</summary>
    private const long AllTickets = long.MaxValue;

    /// <summary>Held while a job is processed.</summary>
    private readonly Lock _work = new();

    /// <summary>Guards the ready and queued jobs. It is taken after <see cref="_work"/>, and is the only lock that a step takes.</summary>
    private readonly Lock _lock = new();

    // Each job is in one of these, except while it is processed. It goes from idle to ready, then alternates between ready and
    // queued, and becomes idle again after a pause.
    private readonly Queue<IDeviceJob> _idle = [];
    private readonly Queue<IDeviceJob> _ready = [];
    private readonly Queue<(IDeviceJob Job, long Ticket)> _queued = [];

    /// <summary>The jobs that the device has not accepted.</summary>
    private readonly HashSet<IDeviceJob> _lost = [];

    private Action? _deferred;
    private long _ticket;
    private volatile bool _isRunning;

    public IDeviceQueue Device => device;

    /// <summary>Whether jobs are being prepared.</summary>
    public bool IsRunning => _isRunning;

    /// <summary>Whether the last step found no job ready, so that its progress has not been read.</summary>
    public bool HasSkippedStep { get; private set; }

    /// <summary>Sets the jobs, which take turns. The method calls it once.</summary>
    public void Use(params IDeviceJob[] jobs)
    {
        Array.ForEach(jobs, _idle.Enqueue);
        device.Arrived = Arrived;
    }

    /// <summary>Prepares the first jobs, if the device can queue them and none is lost. Returns <see cref="IsRunning"/>.</summary>
    public bool TryStart()
    {
        if (_isRunning || _lost.Count > 0 || !device.CanQueue)
            return _isRunning;
        lock (_work)
        {
            while (_idle.TryDequeue(out IDeviceJob? job))
                Prepare(job);
            _isRunning = true;
            return true;
        }
    }

    /// <summary>Queues the next job, if one is ready. Returns false if the device refuses it.</summary>
    public bool TryQueue()
    {
        if (!device.FitsModel)
            return false;

        IDeviceJob job;
        long ticket = ++_ticket;
        lock (_lock)
        {
            HasSkippedStep = _ready.Count == 0;
            if (HasSkippedStep)
                return true;
            job = _ready.Dequeue();
            _queued.Enqueue((job, ticket));
        }

        bool isQueued = false;
        try
        {
            isQueued = device.TryQueue(job.Begin(), ticket);
            return isQueued;
        }
        finally
        {
            if (!isQueued)
                MarkLost(job);
        }
    }

    /// <summary>Runs an action as soon as a job is ready again. Returns false instead if there is nothing to wait for.</summary>
    public bool TryDefer(Action action)
    {
        lock (_lock)
        {
            bool mustWait = _isRunning && _ready.Count == 0;
            _deferred = mustWait ? action : null;
            return mustWait;
        }
    }

    /// <summary>Prepares a job once more if it is ready, so that it includes the latest changes.</summary>
    public void Refresh(IDeviceJob job)
    {
        lock (_work)
        {
            if (_isRunning && TakeReady(only: job) is not null)
                Prepare(job);
        }

        RunDeferred();
    }

    /// <summary>After a pause, drops the jobs that are ready.</summary>
    public void Discard()
    {
        lock (_work)
        {
            HasSkippedStep = false;
            while (TakeReady() is { } job)
            {
                job.Drop(isLost: false);
                _idle.Enqueue(job);
            }
        }
    }

    /// <summary>Waits for the device, processes the jobs that were queued, and stops preparing them.</summary>
    public void Pause()
    {
        synchronize();
        lock (_lock)
        {
            _isRunning = false;
            _deferred = null;
        }

        Arrived(AllTickets);
    }

    /// <summary>Stops the queue after the device has refused a job, because the arrival of a later job would complete that too.</summary>
    private void MarkLost(IDeviceJob job)
    {
        bool isNew = _lost.Add(job);
        if (isNew)
            _isRunning = false;
    }

    /// <summary>Processes the jobs up to a ticket, which the device has finished.</summary>
    private void Arrived(long ticket)
    {
        lock (_work)
        {
            while (TakeQueued(ticket) is { } job)
            {
                if (ticket == AllTickets && _lost.Contains(job))
                {
                    _lost.Remove(job);
                    job.Drop(isLost: true);
                }
                else
                {
                    job.Complete();
                }

                if (_isRunning)
                    Prepare(job);
                else
                    _idle.Enqueue(job);
            }
        }

        RunDeferred();
    }

    private void Prepare(IDeviceJob job)
    {
        job.Prepare();
        lock (_lock)
            _ready.Enqueue(job);
    }

    private IDeviceJob? TakeReady(IDeviceJob? only = null)
    {
        lock (_lock)
        {
            if (!_ready.TryPeek(out IDeviceJob? next))
                return null;
            if (only is not null && only != next)
                return null;
            return _ready.Dequeue();
        }
    }

    private IDeviceJob? TakeQueued(long ticket)
    {
        lock (_lock)
        {
            if (_queued.Count == 0 || _queued.Peek().Ticket > ticket)
                return null;
            return _queued.Dequeue().Job;
        }
    }

    private void RunDeferred()
    {
        Action? action;
        lock (_lock)
        {
            if (_ready.Count == 0)
                return;
            action = _deferred;
            _deferred = null;
        }

        action?.Invoke();
    }
}
