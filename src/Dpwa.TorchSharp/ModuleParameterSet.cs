using System.Runtime.InteropServices;
using Dpwa.Configuration;
using Dpwa.Monitoring;
using Dpwa.Tensors.Selection;
using Dpwa.Tensors.Staging;
using Dpwa.TorchSharp.Binding;
using Microsoft.Extensions.Logging;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp;

/// <summary>
/// Exposes the parameters and running statistics of a TorchSharp module as an
/// <see cref="IParameterSet"/>. <see cref="DpwaTorchAdapter"/> creates one for you.
/// </summary>
/// <remarks>
/// <para>
/// Contiguous CPU tensors are averaged in place. Other tensors, such as those on a GPU, are <i>staged</i>: the required
/// ranges are copied through host buffers, which are allocated on first use. If all tensors are on one CUDA device, a step
/// does not wait for these copies. Gradients and random number generators are not modified, and no tensor of the module is
/// created or replaced.
/// </para>
/// <para>
/// If the module replaces a tensor during training, the new tensor is found by its name. A warning lists tensors that
/// cannot be averaged because they are new or have changed shape.
/// </para>
/// <para>
/// This class is not thread-safe. Averaging bypasses autograd, so it must happen between the optimizer step and the next
/// forward pass. Between the forward and backward passes, it would make the gradients wrong.
/// </para>
/// </remarks>
public sealed class ModuleParameterSet : IParameterSet, IDeviceQueue, IDisposable
{
    /// <summary>The number of loads or queued steps after which the module is searched for replaced tensors.</summary>
    private const int LoadsUntilSearch = 20;

    private readonly nn.Module _net;
    private readonly IReadOnlyList<MovingAverage> _averages;
    private readonly bool _includesFrozen;
    private readonly ExchangedTensor[] _tensors;
    private readonly BoundOptimizer[] _optimizers;
    private readonly HashSet<string> _initialNames;
    private readonly HashSet<string> _reported = new(StringComparer.Ordinal);
    private BoundTensor[] _bound = [];
    private int _fingerprint;
    private int _loads;
    private bool _hasWarnedOfSelection;
    private bool _hasWarnedOfOptimizer;
    private bool _hasChanged;
    private bool _disposed;

    /// <summary>Creates a parameter set for the parameters and running statistics of <paramref name="net"/>.</summary>
    /// <param name="net">The model. The caller owns it and must keep it until this object is disposed.</param>
    /// <param name="options">Selects the tensors to exchange; null for the defaults.</param>
    /// <exception cref="DpwaConfigurationException">A filter matches no tensor, or the filters select none.</exception>
    /// <exception cref="ArgumentException">A tensor cannot be exchanged because it is complex, sparse, without memory,
    /// or overlaps another.</exception>
    public ModuleParameterSet(nn.Module net, DpwaTorchOptions? options = null)
        : this(net, options, stageAll: false)
    {
    }

    internal ModuleParameterSet(
        nn.Module net, DpwaTorchOptions? options, bool stageAll = false, IEnumerable<OptimizerHelper>? optimizers = null,
        IReadOnlyList<MovingAverage>? averages = null)
    {
        ArgumentNullException.ThrowIfNull(net);
        options ??= new();
        _net = net;
        _averages = averages ?? [];
        Staging = new(stageAll || options.SimulatedGpu != SimulatedGpu.None);
        _includesFrozen = options.FrozenParameters == FrozenParameters.Include;
        foreach (MovingAverage average in _averages)
        {
            average.IncludesFrozen = _includesFrozen;
            average.Bind();
        }

        _optimizers = [.. (optimizers ?? []).Append(options.Optimizer).OfType<OptimizerHelper>().Select(one => new BoundOptimizer(one))];
        HashSet<nint> trained = TrainedHandles();
        (string Name, Tensor Tensor, TensorKind Kind)[] listed = [.. Tensors];
        IEnumerable<ListedTensor> described = listed.Select(
            t => ModuleTensors.Describe(t.Name, t.Tensor, t.Kind) with { HasOptimizer = trained.Contains(t.Tensor.Handle) });
        IEnumerable<Parameter> outsideModel = Trained.ExceptBy(listed.Select(t => t.Tensor.Handle), t => t.IsInvalid ? 0 : t.Handle);
        ListedTensor[] all = [.. described, .. outsideModel.Select(DescribeForeign)];
        Selection = TensorSelection.Of(all, options.Include, options.Exclude, _includesFrozen);

        Dictionary<string, Tensor> byName = ByName(listed);
        _initialNames = [.. byName.Keys];
        _tensors = [.. Selection.Tensors.Select(info => new ExchangedTensor(byName[info.Name], info, byName[info.Name].dtype))];
        Queue = new(Selection, _tensors, options.SimulatedGpu);
        Bind();
    }

    /// <inheritdoc/>
    public ParameterLayout Layout => Selection.Layout;

    int IDeviceQueue.Buffers => Queue.Buffers;

    int IDeviceQueue.BufferBytes => Queue.BufferBytes;

    bool IDeviceQueue.CanQueue => Queue.CanQueue;

    bool IDeviceQueue.FitsModel => Queue.FitsModel;

    Action<long>? IDeviceQueue.Arrived { get => Queue.Arrived; set => Queue.Arrived = value; }

    internal TensorSelection Selection { get; }

    /// <summary>The names of the parameters that are not averaged only because they were frozen.</summary>
    internal IEnumerable<string> Frozen => Selection.Frozen.Select(tensor => tensor.Name);

    /// <inheritdoc cref="TensorSelection.OwnBuffers"/>
    internal IEnumerable<string> OwnBuffers => Selection.OwnBuffers.Select(tensor => tensor.Name);

    /// <summary>The current tensors of the model and of its moving averages.</summary>
    internal IEnumerable<(string Name, Tensor Tensor, TensorKind Kind)> Tensors => ModuleTensors.Of(_net, _averages);

    internal Staging Staging { get; }

    internal DeviceQueue Queue { get; }

    /// <summary>Writes warnings. The default is the standard error stream.</summary>
    internal ILogger Log { get; set; } = StandardError.Instance;

    /// <summary>The tensors that are averaged, as of the last search.</summary>
    internal IReadOnlyList<ExchangedTensor> Exchanged => _tensors;

    /// <summary>The parameters that the optimizers have now.</summary>
    internal IEnumerable<Parameter> Trained => _optimizers.SelectMany(optimizer => optimizer.Parameters);

    /// <inheritdoc/>
    public unsafe Span<byte> Segment(int index)
    {
        ObjectDisposedException.ThrowIf(_disposed, this);
        (int tensor, long offset, int length) = Selection.Segment(index);
        return new((byte*)_bound[tensor].Address + offset, length);
    }

    /// <summary>Waits until the GPUs that hold tensors of the module have finished their work.</summary>
    public void Synchronize()
    {
        Staging.Synchronize();
        Queue.Reset(Log);
    }

    /// <summary>
    /// Prepares ranges of the tensors for access, and copies them to the host if they are staged. Tensors that the module
    /// has replaced are found again.
    /// </summary>
    /// <param name="ranges">The ranges, in ascending order and without overlaps.</param>
    public void Load(ReadOnlySpan<TensorRange> ranges)
    {
        ObjectDisposedException.ThrowIf(_disposed, this);
        if (!_hasWarnedOfSelection)
            WarnOfSelection();
        _hasWarnedOfSelection = true;
        if (TryFollowModel(isBound: TryRefresh(ranges)))
            TryRefresh(ranges);

        long stagedBytes = 0;
        foreach (TensorRange range in ranges)
            stagedBytes += _bound[Selection.Segment(range.Tensor).Tensor].IsStaged ? range.Length : 0;
        Staging.BeginLoad(stagedBytes);
        Copy(ranges, toHost: true);
    }

    Span<byte> IDeviceQueue.Buffer(int index) => Queue.Buffer(index);

    void IDeviceQueue.WantBuffers(int count) => Queue.WantedBuffers = count;

    bool IDeviceQueue.TryQueue(ReadOnlySpan<DeviceTransfer> transfers, long ticket)
    {
        ObjectDisposedException.ThrowIf(_disposed, this);
        TryFollowModel(isBound: Queue.FitsModel);
        Staging.Free();
        return Queue.TryQueue(transfers, ticket, Log);
    }

    /// <summary>Returns true if a search since the last call has found that the model has changed; otherwise, false.</summary>
    internal bool TakeChange() => Interlocked.Exchange(ref _hasChanged, false);

    /// <summary>Makes the next load search the module for replaced tensors.</summary>
    internal void SearchNext() => _loads = 0;

    /// <summary>Copies ranges of staged tensors back to the module.</summary>
    /// <param name="ranges">The ranges, in ascending order and without overlaps. The last load must have included them.</param>
    public void Store(ReadOnlySpan<TensorRange> ranges)
    {
        ObjectDisposedException.ThrowIf(_disposed, this);
        Copy(ranges, toHost: false);
    }

    /// <summary>Resets each optimizer whose state contains a NaN or an infinity, as if it had just been created.</summary>
    public void RepairOptimizer() => Array.ForEach(_optimizers, optimizer => optimizer.Repair());

    /// <summary>Frees the host memory of staged tensors. The module keeps its parameters.</summary>
    public void Dispose()
    {
        if (_disposed)
            return;
        _disposed = true;

        // The connection may still be open, so the queue's buffers are left to the adapter or to the garbage collector.
        Queue.Stop();
        Staging.Free();
        Array.ForEach(_bound, tensor => tensor.Dispose());
        try
        {
            Staging.Synchronize();
        }
        catch (ExternalException)
        {
            // A GPU that has failed copies nothing more, and the program has its own exception to report.
        }
    }

    /// <summary>Describes a tensor that an optimizer trains outside the model. The selector needs only its size.</summary>
    private static ListedTensor DescribeForeign(Parameter tensor)
    {
        long elements = tensor.IsInvalid ? 0 : tensor.NumberOfElements;
        return new ListedTensor(Name: "", TensorKind.Foreign, "float32", Shape: [elements], Strides: [1], Address: 0);
    }

    private static Dictionary<string, Tensor> ByName(IEnumerable<(string Name, Tensor Tensor, TensorKind Kind)> tensors) =>
        tensors.DistinctBy(t => t.Name).ToDictionary(t => t.Name, t => t.Tensor, StringComparer.Ordinal);

    /// <summary>Finds the current memory of the tensors in the ranges. Returns false if the module has replaced one of them.</summary>
    private bool TryRefresh(ReadOnlySpan<TensorRange> ranges)
    {
        int previous = -1;
        foreach (TensorRange range in ranges)
        {
            int tensor = Selection.Segment(range.Tensor).Tensor;
            if (tensor == previous)
                continue;
            previous = tensor;
            if (!_bound[tensor].TryRefresh())
                return false;
        }

        return true;
    }

    private void Copy(ReadOnlySpan<TensorRange> ranges, bool toHost)
    {
        foreach (TensorRange range in ranges)
        {
            (int tensor, long offset, _) = Selection.Segment(range.Tensor);
            _bound[tensor].Copy(offset + range.Start, range.Length, toHost);
        }
    }

    /// <summary>Searches the module for replaced tensors if one is missing, or a search is due. Returns false otherwise.</summary>
    private bool TryFollowModel(bool isBound)
    {
        bool isSearchDue = _loads % LoadsUntilSearch == 0;
        if (isBound)
            _loads++;
        if (isBound && !isSearchDue)
            return false;
        FollowModel(isBound);
        return true;
    }

    private void Bind()
    {
        Staging.Clear();
        Array.ForEach(_bound, tensor => tensor.Dispose());
        _bound = [.. _tensors.Select(tensor => new BoundTensor(tensor, Staging))];
        if (!Array.TrueForAll(_bound, tensor => tensor.TryRefresh()))
            throw new InvalidOperationException("The model changed while it was being bound.");
    }

    private HashSet<nint> TrainedHandles() => [.. Trained.Where(tensor => !tensor.IsInvalid).Select(tensor => tensor.Handle)];

    private void WarnOfSelection()
    {
        Selection.Warn(Log);
        string[] unknown = [.. _optimizers.Where(optimizer => !optimizer.IsStandard).Select(optimizer => optimizer.Name).Distinct()];
        if (unknown.Length > 0)
            Log.UnknownOptimizer(Words.List(unknown));
    }

    private void WarnOfOptimizer()
    {
        if (_hasWarnedOfOptimizer)
            return;
        HashSet<nint> trained = TrainedHandles();
        string[] stale =
        [
            .. _tensors.Where((t, i) => Selection.Exchanged[i].HasOptimizer && !trained.Contains(t.Tensor.Handle))
                .Select(t => t.Info.Name),
        ];
        _hasWarnedOfOptimizer = stale.Length > 0;
        if (_hasWarnedOfOptimizer)
            Log.OptimizerIsStale(Words.List(stale, most: 5));
    }

    /// <summary>Binds the tensors that the module holds now, and reports those that cannot be averaged.</summary>
    private void FollowModel(bool isBound)
    {
        int fingerprint = ModuleTensors.Fingerprint(Tensors);
        if (isBound && fingerprint == _fingerprint)
            return;
        _fingerprint = fingerprint;
        _hasChanged = true;
        (string Name, Tensor Tensor, TensorKind Kind)[] listed = [.. Tensors];
        Dictionary<string, Tensor> byName = ByName(listed);
        HashSet<string> frozen = [.. Frozen];
        var present = Selection
            .Usable(listed.Where(t => !frozen.Contains(t.Name)).Select(t => ModuleTensors.Describe(t.Name, t.Tensor, t.Kind)))
            .ToDictionary(t => t.Name, StringComparer.Ordinal);
        var changes = new List<string>();
        for (int i = 0; i < _tensors.Length; i++)
        {
            (Tensor tensor, TensorInfo info, _) = _tensors[i];
            if (present.Remove(info.Name, out ListedTensor? now) && now.Shape.SequenceEqual(info.Shape))
            {
                isBound &= ReferenceEquals(byName[info.Name], tensor);
                _tensors[i] = _tensors[i] with { Tensor = byName[info.Name] };
                continue;
            }

            // Peers may still train this tensor, so its last values stay available to them. A tensor that is now tied to
            // another one does not count as removed.
            if (now is not null || (_net.get_parameter(info.Name) ?? _net.get_buffer(info.Name)) is null)
                changes.Add(now is null ? $"{info.Name} (removed)" : $"{info.Name} (shape changed)");
            isBound = false;
            _tensors[i] = _tensors[i] with { Tensor = _bound[i].Elements.alias().DetachFromDisposeScope() };
        }

        if (!isBound)
            Bind();
        changes.AddRange(from added in present.Values
                         where !_initialNames.Contains(added.Name) && (_includesFrozen || !added.IsFrozen)
                         select $"{added.Name} (new)");
        Report(changes, (log, names) => log.ModelHasChanged(names));
        Report(
            listed.Where(t => t.Kind == TensorKind.Parameter && frozen.Contains(t.Name)).Select(t => t.Name),
            (log, names) => log.UnfrozenParameters(names));
        WarnOfOptimizer();
    }

    /// <summary>Logs a warning for the tensors that have not been reported yet.</summary>
    private void Report(IEnumerable<string> tensors, Action<ILogger, string> warn)
    {
        string[] news = [.. tensors.Where(_reported.Add)];
        if (news.Length > 0)
            warn(Log, Words.List(news, most: 5));
    }
}
