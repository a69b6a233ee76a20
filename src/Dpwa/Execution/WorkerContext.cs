using Dpwa.Monitoring;
using Dpwa.Peers;

namespace Dpwa.Execution;

/// <summary>
/// The context that all parts of a worker share: its identity, options, clock and log, and the table of its peers. It cannot reach them;
/// that takes a transport.
/// </summary>
internal class WorkerContext
{
    private readonly long _start;

    public WorkerContext(
        string name, DpwaOptions options, PeerList workers, Random random, ulong incarnation, TimeProvider time, WorkerLog log)
    {
        Name = name;
        Id = NameHash.Of(name);
        Incarnation = incarnation;
        Options = options;
        Time = time;
        Log = log;
        _start = time.GetTimestamp();

        // A tool may have the certificate of a worker, which is then one of its peers.
        Peers = new(workers, incarnation == 0 ? 0 : Id, random);
    }

    public string Name { get; }

    public ulong Id { get; }

    /// <summary>A number that grows with each restart of the worker; 0 for a tool, such as <c>dpwa status</c>.</summary>
    public ulong Incarnation { get; }

    public DpwaOptions Options { get; }

    /// <summary>The log. Write to it without a lock, because the user's logger may be slow.</summary>
    public WorkerLog Log { get; }

    public PeerTable Peers { get; }

    /// <summary>Whether this worker has no peers, and will discover none.</summary>
    public bool IsAlone => Peers.Count == 0 && Options.Discovery is null;

    public TimeProvider Time { get; }

    public Dispatcher Dispatcher { get; } = new();

    /// <summary>The time since the start of the worker.</summary>
    public TimeSpan Now => Time.GetElapsedTime(_start);

    /// <summary>The size of the model in bytes; 0 until it is known.</summary>
    public long PayloadBytes { get; set; }

    /// <summary>The maximum duration of an exchange with all peers that are tried. It depends on <see cref="PayloadBytes"/>.</summary>
    public TimeSpan Deadline => Options.DeadlineFor(PayloadBytes);

    /// <summary>Whether this worker has taken the last step of its run, so that it starts no more exchanges.</summary>
    public bool HasFinished { get; set; }

    /// <summary>Whether this worker shuts down, so that all background work must end.</summary>
    public bool IsClosing { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>Returns a number that differs between workers, their starts and the counts, and is repeatable in a simulation.</summary>
    public uint Nonce(ulong count) => (uint)((Incarnation + Id + count) * 0x9E3779B97F4A7C15 >> 32);

    /// <summary>Starts work in the background, and returns at its first wait. An exception of it is logged.</summary>
    public void RunInBackground(Func<Task> work) => Dispatcher.Run((this, work), static state => _ = state.Item1.GuardAsync(state.work));

    /// <summary>Calls an action with each number below a count, on several cores. The simulator returns false instead.</summary>
    public virtual bool TryRunInParallel(int count, Action<int> action) => false;

    /// <summary>Waits for a time.</summary>
    public ValueTask PauseAsync(TimeSpan time) => new Alarm(this).WaitAsync(time);

    /// <summary>Counts and logs that perhaps only the peer has applied an exchange.</summary>
    public void ReportOneSided(ulong peer, string why)
    {
        DpwaMeter.OneSidedSwap(Name);
        Log.OneSidedSwap(NameOf(peer), why);
    }

    /// <summary>Returns an unexpected exception as a failure. It is logged ever more rarely, because a client may repeat it.</summary>
    public Failure Unexpected(Exception error)
    {
        Log.Sometimes("internal error", error.GetType().Name)?.InternalError(error);
        return new(FailureKind.Closed, $"an internal error ended the exchange: {error.Message}");
    }

    /// <summary>Returns a peer's name and address, for messages.</summary>
    public string Describe(ulong peer) => Peers.Find(peer)?.ToString() ?? "a removed peer";

    public string NameOf(ulong worker) => worker == Id ? Name : Peers.Find(worker)?.Name ?? "a removed peer";

    private async Task GuardAsync(Func<Task> work)
    {
        try
        {
            await work().ConfigureAwait(false);
        }
        catch (Exception e)
        {
            Unexpected(e);
        }
    }
}
