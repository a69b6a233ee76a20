using System.Runtime.CompilerServices;
using System.Runtime.ExceptionServices;
using System.Runtime.InteropServices;

namespace Dpwa.Simulation.Machines;

/// <summary>The virtual time of a cluster, and its future events. All of them run on one thread.</summary>
internal sealed class EventQueue
{
    private const int None = -1, Phases = (int)EventPhase.Send + 1;

    // Heartbeats never end, so a cluster that hangs does not run out of events. Only test projects set this limit.
    private static readonly long MaxEvents =
        long.TryParse(AppContext.GetData("Dpwa.Simulation.MaxEvents") as string, out long limit) ? limit : long.MaxValue;

    // Thousands of workers have events at the same instant, so only instants are sorted. The events of each form a linked
    // list.
    private readonly PriorityQueue<long, long> _instants = new();
    private readonly Dictionary<long, (int First, int Last)> _chains = [];
    private readonly List<Event> _events = [];
    private readonly Queue<int> _free = [];
    private int _thread = Environment.CurrentManagedThreadId;
    private long _count;
    private ExceptionDispatchInfo? _failure;

    public TimeSpan Now { get; private set; }

    /// <summary>The virtual time of the next event; null if there are no more.</summary>
    public TimeSpan? Next => _instants.TryPeek(out long instant, out _) ? TimeOf(instant) : null;

    /// <summary>Adds an event. Those of the same time and phase run in the order of these calls.</summary>
    public void At(TimeSpan time, EventPhase phase, Action action) => At(time, phase, static (action, _) => ((Action)action)(), action);

    /// <summary>Adds an event without allocating a closure. Returns its index, which is valid until the event runs.</summary>
    public int At(TimeSpan time, EventPhase phase, Action<object, int> action, object target, int argument = 0)
    {
        if (!_free.TryDequeue(out int index))
        {
            index = _events.Count;
            _events.Add(default);
        }

        _events[index] = new(action, target, argument, Next: None);
        long instant = InstantOf(time, phase);
        if (_chains.TryGetValue(instant, out (int First, int Last) chain))
        {
            EventAt(chain.Last).Next = index;
            _chains[instant] = (chain.First, index);
        }
        else
        {
            _instants.Enqueue(instant, instant);
            _chains[instant] = (index, index);
        }

        return index;
    }

    /// <summary>Adds to the argument of an event that has not run yet.</summary>
    public void Extend(int index, int more) => EventAt(index).Argument += more;

    /// <summary>Cancels an event that has not run yet.</summary>
    public void Cancel(int index)
    {
        EventAt(index).Action = static (_, _) => { };
        EventAt(index).Target = this;
    }

    /// <summary>Returns an awaitable whose continuation runs in an event, on the thread of the simulation.</summary>
    public Moment Until(TimeSpan time, EventPhase phase = EventPhase.Network) => new(this, time, phase);

    /// <summary>Ends the simulation if a task fails.</summary>
    public void Watch(ValueTask task) => _ = WatchAsync(task);

    /// <summary>Runs the next event. Returns false if there is none.</summary>
    public bool RunNext()
    {
        // Calls without an event count too, so that a caller cannot spin on an empty queue.
        _count++;
        if (_count > MaxEvents)
            throw new SimulationException($"The simulation hangs: it has not ended after {MaxEvents:N0} events, at virtual time {Now}.");
        if (!_instants.TryPeek(out long instant, out _))
            return false;
        (int first, int last) = _chains[instant];
        Event next = _events[first];
        _events[first] = default;
        _free.Enqueue(first);
        if (next.Next == None)
            _chains.Remove(_instants.Dequeue());
        else
            _chains[instant] = (next.Next, last);
        Now = TimeOf(instant);
        Enter();

        // With a synchronization context, .NET would run the continuations of workers on the thread pool.
        SynchronizationContext? callers = SynchronizationContext.Current;
        SynchronizationContext.SetSynchronizationContext(null);
        try
        {
            next.Action(next.Target, next.Argument);
        }
        finally
        {
            SynchronizationContext.SetSynchronizationContext(callers);
        }

        _failure?.Throw();
        return true;
    }

    /// <summary>Runs all events of a period.</summary>
    public void Run(TimeSpan duration)
    {
        TimeSpan end = Now + duration;
        while (Next <= end)
            RunNext();

        // A blocking call within an event may have run the simulation beyond the end.
        Now = Now > end ? Now : end;
    }

    /// <summary>Ends the simulation with an unexpected exception. Later ones would only be consequences.</summary>
    public void Fail(Exception exception) => _failure ??= ExceptionDispatchInfo.Capture(exception);

    /// <summary>Records which thread runs the simulation now. It may change between two calls of the caller.</summary>
    public void Enter() => _thread = Environment.CurrentManagedThreadId;

    /// <summary>
    /// Ends the process if work has left the thread of the simulator: the run could not be repeated, and would be wrong without any other
    /// symptom.
    /// </summary>
    public void ThrowIfElsewhere()
    {
        if (Environment.CurrentManagedThreadId != _thread)
            Environment.FailFast("A simulated worker ran code outside the simulation's thread.");
    }

    private static long InstantOf(TimeSpan time, EventPhase phase) => checked(time.Ticks * Phases + (int)phase);

    private static TimeSpan TimeOf(long instant) => new(instant / Phases);

    private ref Event EventAt(int index) => ref CollectionsMarshal.AsSpan(_events)[index];

    private async Task WatchAsync(ValueTask task)
    {
        try
        {
            await task.ConfigureAwait(false);
        }
        catch (Exception e)
        {
            Fail(e);
        }
    }

    private record struct Event(Action<object, int> Action, object Target, int Argument, int Next);
}

/// <summary>A time and phase that can be awaited.</summary>
internal readonly struct Moment(EventQueue events, TimeSpan time, EventPhase phase) : ICriticalNotifyCompletion
{
    public bool IsCompleted => false;

    public Moment GetAwaiter() => this;

    public void GetResult()
    {
    }

    public void OnCompleted(Action continuation) => events.At(time, phase, continuation);

    public void UnsafeOnCompleted(Action continuation) => events.At(time, phase, continuation);
}

/// <summary>
/// The order of events at the same instant. Workers of equal speed start and end their steps at the same time, and results must not depend
/// on which one is called first. So all workers publish before the first message of that instant arrives, and all messages arrive before
/// the first worker waits.
/// </summary>
internal enum EventPhase
{
    /// <summary>Messages arrive and timeouts expire.</summary>
    Network,

    /// <summary>Steps end with <c>UpdateWait</c>.</summary>
    Wait,

    /// <summary>The simulation measures the cluster between steps.</summary>
    Between,

    /// <summary>Steps start with <c>UpdateSend</c>.</summary>
    Send,
}
