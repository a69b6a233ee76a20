using System.Diagnostics.CodeAnalysis;
using System.IO.Hashing;
using System.Numerics;
using System.Runtime.InteropServices;
using Dpwa.Peers;
using Dpwa.Storage;
using Dpwa.Transport.Sockets;

namespace Dpwa.Discovery;

/// <summary>Polls the discovery folder, and updates the worker's peers when the list changes.</summary>
/// <remarks>
/// Reading a shared folder can block, so the loop has a thread of its own, on which it also runs the
/// callbacks. In each round, it renews this worker's entry, reads the list, and reports the differences from the last round.
/// </remarks>
internal sealed class DiscoveryWatch : IAsyncDisposable
{
    /// <summary>The maximum time between two reads of the list.</summary>
    public static readonly TimeSpan MaxInterval = TimeSpan.FromMinutes(1);

    /// <summary>The largest cluster whose folder is polled faster until all workers have been found.</summary>
    private const int FewWorkers = 64;

    /// <summary>The mean time between two reads in a small cluster.</summary>
    private static readonly TimeSpan MinInterval = TimeSpan.FromSeconds(1);

    /// <summary>The time after which a warning is logged if workers are still missing.</summary>
    private static readonly TimeSpan DiscoveryTimeout = TimeSpan.FromSeconds(30);

    /// <summary>The time for which disposal waits for the entry to be removed.</summary>
    private static readonly TimeSpan LeaveTimeout = TimeSpan.FromSeconds(2);

    private readonly CancellationTokenSource _stop = new();
    private readonly Dictionary<string, WorkerAddress> _known = new(StringComparer.Ordinal);
    private readonly FolderDiscovery _folder;
    private readonly WorkerAddress _self;
    private readonly Action<WorkerAddress> _addPeer;
    private readonly Action<string> _removePeer;
    private readonly Action<string> _warn;
    private readonly TimeProvider _time;
    private readonly Random _random = new();
    private readonly TaskCompletionSource _firstRead = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly TaskCompletionSource _stopped = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly NameReservation? _reservation;
    private readonly int _expectedWorkers;
    private bool _hasWarnedOfDuplicate;

    /// <summary>Whether all workers have been seen once. After that, a missing one has finished or is restarting.</summary>
    private bool _hasFoundAll;

    /// <param name="folder">The folder with the list of workers.</param>
    /// <param name="self">The worker, with the port that it listens on.</param>
    /// <param name="workers">The expected number of workers; 0 if unknown.</param>
    /// <param name="add">Adds a peer or changes its address.</param>
    /// <param name="remove">Removes a peer.</param>
    /// <param name="warn">Reports a problem with the list, once until the list works again.</param>
    /// <param name="time">The clock.</param>
    public DiscoveryWatch(
        FolderDiscovery folder, WorkerAddress self, int workers, Action<WorkerAddress> add, Action<string> remove,
        Action<string> warn, TimeProvider time)
    {
        _folder = folder;
        _self = self;
        _expectedWorkers = workers;
        _addPeer = add;
        _removePeer = remove;
        _warn = warn;
        _time = DedicatedTimers.For(time);
        _reservation = folder.UseName(self.Name);
        DedicatedThreads.Start(Run);
    }

    /// <summary>
    /// A task that completes when the list has been read for the first time. Until then, no peer is known.
    /// </summary>
    public Task FirstRead => _firstRead.Task;

    /// <summary>
    /// Returns true if two workers are peers. In a large cluster, each has about 64 to 128: enough to keep the cluster
    /// connected when many workers fail at once, and few enough to track. They are chosen by a hash of both names, so
    /// both sides agree without communication.
    /// </summary>
    /// <param name="a">The ID of one worker's name.</param>
    /// <param name="b">The ID of the other worker's name.</param>
    /// <param name="found">The number of workers in the cluster.</param>
    public static bool ArePeers(ulong a, ulong b, int found)
    {
        const uint peers = 128;
        uint size = BitOperations.RoundUpToPowerOf2((uint)found);
        if (size <= peers)
            return true;
        ulong pair = a ^ b;
        ulong hash = XxHash3.HashToUInt64(MemoryMarshal.AsBytes(new ReadOnlySpan<ulong>(in pair)));
        ulong bucket = hash % size;
        return bucket < peers;
    }

    /// <summary>
    /// Returns the time until the next read of the list. It grows with the cluster, because a single worker matters
    /// less in a large one. It is random, so that workers that started together do not read at the same time and some
    /// of them soon notice a new worker.
    /// </summary>
    public static TimeSpan Interval(int found, Random random)
    {
        const int millisecondsPerWorker = 5;
        double mean = Math.Clamp(found * millisecondsPerWorker, MinInterval.TotalMilliseconds, MaxInterval.TotalMilliseconds / 2);
        double jitter = 0.5 + random.NextDouble();
        return jitter * TimeSpan.FromMilliseconds(mean);
    }

    /// <summary>Removes this worker from the list. Does not wait for a file server that does not respond.</summary>
    public ValueTask DisposeAsync()
    {
        _stop.Cancel();
        DedicatedTimers.Instance.CompleteAfter(LeaveTimeout, _stopped);
        return new(_stopped.Task);
    }

    [SuppressMessage("ApiDesign", "RS0030", Justification = "The simulator does not run this.")]
    private void Run()
    {
        long start = _time.GetTimestamp();
        bool hasWarned = false;
        while (!_stop.IsCancellationRequested)
        {
            int found = _known.Count;
            string? problem;
            try
            {
                PublishSelf();
                found = Refresh();
                _firstRead.TrySetResult();
                _hasFoundAll |= found >= Math.Max(_expectedWorkers, 2);
                problem = DescribeMissing(found, _time.GetElapsedTime(start));
            }
            catch (Exception e)
            {
                // Keep the known peers: an unreadable list does not mean that they are gone.
                problem = e.Message;
            }

            if (problem is not null && !hasWarned && !_stop.IsCancellationRequested)
                _warn(problem);
            hasWarned = problem is not null;

            TimeSpan pause = Interval(found, _random);
            if (problem is null && PollsFast())
                pause /= 10;
            Task.Delay(pause, _time, _stop.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing).GetAwaiter().GetResult();
        }

        // Release any caller that is still waiting for the first read.
        _firstRead.TrySetResult();
        Leave();
        _stopped.TrySetResult();
    }

    private void PublishSelf()
    {
        string? duplicate = _folder.Join(_self);
        if (duplicate is null || _hasWarnedOfDuplicate)
            return;
        _warn(duplicate);
        _hasWarnedOfDuplicate = true;
    }

    /// <summary>Returns a warning if workers are still missing long after the start; otherwise, null.</summary>
    private string? DescribeMissing(int found, TimeSpan elapsed)
    {
        if (_hasFoundAll || elapsed <= DiscoveryTimeout)
            return null;
        string subject = _expectedWorkers == 0 ? "no other worker was" : $"only {found} of {_expectedWorkers} workers were";
        return $"{subject} found within {DiscoveryTimeout.TotalSeconds:0} s. Check that all workers have started and can access it";
    }

    /// <summary>In a short run, the workers must find each other before the final merge, and a small folder is cheap to poll.</summary>
    private bool PollsFast() => !_hasFoundAll && _expectedWorkers is > 1 and <= FewWorkers;

    /// <summary>Reads the list and updates the peers. Returns the number of workers.</summary>
    private int Refresh()
    {
        WorkerAddress[] found = _folder.Read();
        ulong id = NameHash.Of(_self.Name);
        UpdatePeers([.. found.Where(worker => worker.Name != _self.Name && ArePeers(NameHash.Of(worker.Name), id, found.Length))]);
        return found.Length;
    }

    private void UpdatePeers(IReadOnlyList<WorkerAddress> peers)
    {
        foreach (string gone in _known.Keys.Except(peers.Select(peer => peer.Name)).ToArray())
        {
            _known.Remove(gone);
            _removePeer(gone);
        }

        foreach (WorkerAddress peer in peers.Where(peer => _known.GetValueOrDefault(peer.Name) != peer))
        {
            _known[peer.Name] = peer;
            _addPeer(peer);
        }
    }

    /// <summary>If this fails, the other workers will notice the outdated entry.</summary>
    private void Leave() => BestEffort.Run(() =>
    {
        // Release the name first, because the last worker can only remove an empty folder.
        _reservation?.Dispose();
        _folder.Leave(_self);
    });
}
