using System.Collections.Concurrent;
using Dpwa.Hosting;
using Dpwa.Replication;
using Dpwa.Tensors.Selection;

namespace Dpwa.Native;

/// <summary>A worker that the C caller identifies by a handle.</summary>
internal sealed unsafe class NativeWorker : IDisposable
{
    private static readonly ConcurrentDictionary<long, NativeWorker> All = new();
    private const long MuchMemory = 16 << 20;

    private static long s_last;

    private readonly Lock _call = new();
    private Lazy<CheckpointState>? _stateBeforeCall;

    public required Worker Worker { get; init; }

    public required CallerMemory Memory { get; init; }

    public required TensorSelection Selection { get; init; }

    public CallerMethod? Method { get; init; }

    /// <summary>The state between the last two steps; null unless <c>dpwa_step</c> was the last call that may use the model.</summary>
    public Lazy<CheckpointState>? StateAfterStep { get; set; }

    /// <exception cref="ObjectDisposedException">There is no such worker.</exception>
    public static NativeWorker Of(long number) => All.TryGetValue(number, out NativeWorker? worker) ? worker : throw Closed();

    /// <summary>Creates a worker and returns its handle.</summary>
    /// <param name="options">The options.</param>
    /// <param name="tensors">All tensors of the model.</param>
    /// <param name="uses">Receives the use of each tensor.</param>
    public static long Open(in NativeOptions options, ListedTensor[] tensors, Span<TensorUse> uses)
    {
        if (options.Staging is null || options.Staging->Copy is null || options.Staging->Tensors is null)
            throw new ArgumentException("The staging callback or its tensors are missing.");
        var selection =
            TensorSelection.Of(tensors, Texts.ReadLines(options.Include), Texts.ReadLines(options.Exclude), options.IncludeFrozen != 0);
        var indices = new Dictionary<ListedTensor, int>(
            tensors.Select(KeyValuePair.Create<ListedTensor, int>), ReferenceEqualityComparer.Instance);
        var memory = new CallerMemory(selection);
        CallerMethod? method = options.CustomMethod is null ? null : new(options.CustomMethod, instance: 0);
        Worker worker = CallerWorker.Start(options, method);
        worker.Bind(memory);
        memory.Staging = options.Staging;
        selection.Warn(worker.Log);
        uses.Clear();
        foreach (ListedTensor exchanged in selection.Exchanged)
            uses[indices[exchanged]] = TensorUse.Exchanged;
        foreach (ListedTensor frozen in selection.Frozen)
            uses[indices[frozen]] = TensorUse.Frozen;
        foreach (ListedTensor buffer in selection.OwnBuffers)
            uses[indices[buffer]] = TensorUse.OwnBuffer;
        long number = Interlocked.Increment(ref s_last);
        All[number] = new NativeWorker { Worker = worker, Method = method, Memory = memory, Selection = selection };
        return number;
    }

    /// <summary>Leaves the cluster. If another thread is using the worker, waits until that call has ended.</summary>
    public static void Close(long number)
    {
        Of(number).ThrowIfInCallback();
        if (!All.TryRemove(number, out NativeWorker? worker))
            throw Closed();
        lock (worker._call)
            worker.Dispose();
    }

    /// <summary>Makes a call that needs the worker to itself.</summary>
    /// <param name="mayUseModel">true if the call may run the staging callback.</param>
    /// <param name="call">The call.</param>
    /// <exception cref="InvalidOperationException">Another call is running.</exception>
    public T Use<T>(bool mayUseModel, Func<NativeWorker, T> call)
    {
        ThrowIfInCallback();
        if (!_call.TryEnter())
            throw new InvalidOperationException("Another thread is using this worker. Use it from one thread at a time.");
        try
        {
            if (mayUseModel)
            {
                _stateBeforeCall = CurrentState();
                StateAfterStep = null;
            }

            return call(this);
        }
        finally
        {
            Memory.Release();
            _call.Exit();
        }
    }

    /// <summary>
    /// Returns the state for a checkpoint. Python runs signal handlers inside the staging callback too, and those may save one.
    /// </summary>
    public CheckpointState ExportState() => _call.IsHeldByCurrentThread && _stateBeforeCall is { } state
        ? state.Value
        : Use(mayUseModel: false, static own => own.CurrentState().Value);

    /// <summary>Prepares the model for a checkpoint. Unless that replaces it, the state of the last step still describes it.</summary>
    public void RestoreIfNotFinite()
    {
        bool isRestored = Worker.RestoreIfNotFinite();
        StateAfterStep = isRestored ? null : _stateBeforeCall;
    }

    public void Dispose()
    {
        Worker.Dispose();
        Method?.Close();

        // Model-sized arrays are freed only by a full collection, which would never happen, because the caller allocates elsewhere.
        if (Worker.View.ManagedModelBytes >= MuchMemory)
            GC.Collect(GC.MaxGeneration, GCCollectionMode.Aggressive, blocking: true, compacting: true);
    }

    private Lazy<CheckpointState> CurrentState()
    {
        try
        {
            return StateAfterStep ?? Worker.Checkpoints.Capture();
        }
        catch (InvalidOperationException) when (_stateBeforeCall is not null)
        {
            // A call is pending, such as a merge that waits. It has not changed the model yet.
            return _stateBeforeCall;
        }
    }

    private void ThrowIfInCallback()
    {
        if (Method is { IsCalling: true })
            throw new InvalidOperationException("The worker cannot be used from within its own method.");
        if (_call.IsHeldByCurrentThread)
        {
            throw new InvalidOperationException(
                "The worker cannot be used while it is copying tensors on the same thread. In a signal handler, only set a flag, and check "
                    + "it after the step.");
        }
    }

    private static ObjectDisposedException Closed() => new(nameof(NativeWorker));
}
