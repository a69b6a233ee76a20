using System.Collections.Concurrent;
using Dpwa.Launchers;
using Dpwa.Model;
using Dpwa.Monitoring;

namespace Dpwa.Native;

/// <summary>A worker, which the caller identifies by a number.</summary>
internal sealed unsafe class NativeWorker : IDisposable
{
    private static readonly ConcurrentDictionary<long, NativeWorker> All = new();
    private static long s_last;

    private NativeWorker(DpwaConnection connection, CallerMemory memory) => (Connection, Memory) = (connection, memory);

    public DpwaConnection Connection { get; }

    public CallerMemory Memory { get; }

    /// <exception cref="ObjectDisposedException">There is no such worker.</exception>
    public static NativeWorker Of(long number) => All.TryGetValue(number, out NativeWorker? worker) ? worker : throw Closed();

    /// <summary>Joins the cluster. Returns the number of the worker.</summary>
    /// <param name="options">The options.</param>
    /// <param name="tensors">All tensors of the model.</param>
    /// <param name="exchanged">Set to 1 for each tensor that is exchanged.</param>
    public static long Open(in NativeOptions options, ReadOnlySpan<NativeTensor> tensors, Span<byte> exchanged)
    {
        List<(ModelTensor Tensor, string FilteredBy, int Index)> candidates = [];
        List<string> ownBuffers = [];
        for (int i = 0; i < tensors.Length; i++)
        {
            ModelTensor tensor = tensors[i].Read(i);
            bool isMoment = tensors[i].IsMoment;
            bool isFrozen = tensors[i].IsFrozen != 0 && (isMoment || tensor.Role != TensorRole.Statistic);
            if (tensor.IsCandidate && (!isFrozen || options.IncludeFrozen != 0))
                candidates.Add((tensor, isMoment ? OptimizerState.Split(tensor.Name).Parameter : tensor.Name, i));
            else if (tensor.IsOwnBuffer)
                ownBuffers.Add(tensor.Name);
        }

        if (candidates.Count == 0)
            throw new DpwaConfigurationException(
                [new(null, 0, 0, "The model has no parameters to exchange: there are none, or all are frozen.")]);
        var filter = new NameFilter(Texts.ReadLines(options.Include), Texts.ReadLines(options.Exclude));
        filter.ThrowIfUseless([.. candidates.Select(c => c.FilteredBy).Distinct()], ownBuffers);
        candidates.RemoveAll(c => !filter.Accepts(c.FilteredBy));
        candidates.ForEach(c => c.Tensor.ThrowIfUnusable());
        candidates = [.. ModelTensor.WithoutRepeats([.. candidates.Select(c => c.Tensor)]).Select(i => candidates[i])];

        var memory = new CallerMemory([.. candidates.Select(c => c.Tensor.Info)]);
        NativeWorker worker = Join(Texts.Read(options.Name), Texts.Read(options.Config), memory);
        if (ownBuffers.Count > 0)
            worker.Connection.Log.OwnBuffers(NameFilter.List(ownBuffers, most: 5));
        exchanged.Clear();
        foreach ((_, _, int index) in candidates)
            exchanged[index] = 1;
        long number = Interlocked.Increment(ref s_last);
        All[number] = worker;
        return number;
    }

    /// <summary>Leaves the cluster. If another thread is using the worker, waits until that call has ended.</summary>
    public static void Close(long number)
    {
        if (!All.TryRemove(number, out NativeWorker? worker))
            throw Closed();
        lock (worker)
            worker.Dispose();
    }

    public void Dispose() => Connection.Dispose();

    private static ObjectDisposedException Closed() => new(nameof(NativeWorker));

    private static NativeWorker Join(string? name, string? config, CallerMemory memory)
    {
        if (config?.Contains('\n', StringComparison.Ordinal) == true)
        {
            DpwaOptions parsed = DpwaOptions.Parse(config) with { LoggerFactory = CallerLog.Instance };
            if (name is null)
                throw new ArgumentException("The name of the worker is missing. It is needed with a configuration that is no file.");
            return new(new(name, parsed, memory), memory);
        }

        var place = WorkerPlace.FindIn(new LaunchEnvironment
        {
            Variable = variable => variable switch
            {
                WorkerPlace.NameVariable when name is not null => name,
                WorkerPlace.FileVariable when config is not null => config,
                _ => Environment.GetEnvironmentVariable(variable),
            },
        });
        return new(new(place.With(place.Options with { LoggerFactory = CallerLog.Instance }), memory), memory);
    }
}
