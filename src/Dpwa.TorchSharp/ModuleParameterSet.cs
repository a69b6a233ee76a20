using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.TorchSharp.Binding;
using Microsoft.Extensions.Logging;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp;

/// <summary>
/// The live parameters of a TorchSharp module, and its running means and variances. Contiguous tensors in host memory
/// are read and averaged in place; others (on a device, or not in row-major order) are copied through one reused host
/// buffer. Gradients and random number generators are not changed, and tensor objects of the module are not replaced.
/// </summary>
/// <remarks>
/// The model may change during the training: tensors that the module replaces are found again by their names. A warning
/// names those that cannot be averaged with the peers, because they are new or have another shape.
/// <para>
/// Not thread-safe, like the module. Averaging changes parameters without autograd's knowledge. Do it between an
/// optimizer step and the next forward pass, as <c>UpdateWait</c> does; between forward and backward the gradients
/// would be wrong.
/// </para>
/// </remarks>
public sealed class ModuleParameterSet : IParameterSet, IDisposable
{
    /// <summary>The number of loads after which the module is searched for replaced tensors.</summary>
    private const int LoadsUntilSearch = 20;

    private readonly TensorSelection _selection;
    private readonly bool _stageAll;
    private readonly ExchangedTensor[] _tensors;
    private readonly HashSet<string> _reported = new(StringComparer.Ordinal);
    private ModuleBinding _binding;
    private int _fingerprint;
    private int _loads;
    private bool _disposed;

    /// <summary>Binds the parameters and running statistics of <paramref name="net"/>.</summary>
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
        nn.Module net, DpwaTorchOptions? options, bool stageAll = false, IEnumerable<OptimizerHelper>? optimizers = null)
    {
        ArgumentNullException.ThrowIfNull(net);
        _selection = new TensorSelection(net, options ?? new DpwaTorchOptions(), optimizers ?? []);
        _stageAll = stageAll;
        _tensors = _selection.Select();
        _binding = new ModuleBinding(_tensors, stageAll);
    }

    /// <inheritdoc/>
    public ParameterLayout Layout => _binding.Layout;

    /// <summary>true if any tensor is averaged in a copy instead of its own memory; otherwise, false.</summary>
    public bool IsStaged => _binding.IsStaged;

    /// <summary>The names of the buffers that are not averaged.</summary>
    internal IReadOnlyList<string> OwnBuffers => _selection.OwnBuffers;

    /// <summary>Writes warnings. The default is the standard error stream.</summary>
    internal ILogger Log { get; set; } = StandardError.Log;

    /// <inheritdoc/>
    public Span<byte> Segment(int index)
    {
        ObjectDisposedException.ThrowIf(_disposed, this);
        return _binding.Bytes(index);
    }

    /// <summary>
    /// Finds the present memory of the tensors, also after the module has replaced them, and copies staged tensors to
    /// the host.
    /// </summary>
    public void Load()
    {
        ObjectDisposedException.ThrowIf(_disposed, this);
        bool isBound = _binding.TryRefresh();
        if (!isBound || _loads++ % LoadsUntilSearch == 0)
            FollowModel(isBound);
        _binding.ToHost();
    }

    /// <summary>Lets the next <see cref="Load"/> search the module for replaced tensors.</summary>
    internal void SearchNext() => _loads = 0;

    /// <summary>Copies staged tensors back to the module.</summary>
    public void Store()
    {
        ObjectDisposedException.ThrowIf(_disposed, this);
        _binding.FromHost();
    }

    /// <summary>Releases the host buffer. The module keeps its parameters.</summary>
    public void Dispose()
    {
        _disposed = true;
        _binding.Dispose();
    }

    /// <summary>Binds the tensors that the module holds now, and reports those that cannot be averaged.</summary>
    private void FollowModel(bool isBound)
    {
        int fingerprint = _selection.Fingerprint;
        if (isBound && fingerprint == _fingerprint)
            return;
        _fingerprint = fingerprint;
        Dictionary<string, SelectedTensor> present = _selection.Present();
        var changes = new List<string>();
        for (int i = 0; i < _tensors.Length; i++)
        {
            (Tensor tensor, TensorInfo info, _) = _tensors[i];
            if (present.Remove(info.Name, out SelectedTensor? now) && now.Tensor.shape.SequenceEqual(info.Shape))
            {
                isBound &= ReferenceEquals(now.Tensor, tensor);
                _tensors[i] = _tensors[i] with { Tensor = now.Tensor };
                continue;
            }

            // Peers may still train this tensor. They continue to average with its last elements.
            if (now is not null || !_selection.Has(info.Name))
                changes.Add(now is null ? $"{info.Name} (removed)" : $"{info.Name} (another shape)");
            isBound = false;
            _tensors[i] = _tensors[i] with { Tensor = _binding.Elements(i).alias().DetachFromDisposeScope() };
        }

        if (!isBound)
        {
            ModuleBinding previous = _binding;
            _binding = new ModuleBinding(_tensors, _stageAll);
            previous.Dispose();
        }

        changes.AddRange(present.Values.Where(_selection.IsTrained).Select(added => $"{added.Name} (new)"));
        Report(changes, (log, names) => log.ModelHasChanged(names));
        Report(_selection.Unfrozen(), (log, names) => log.UnfrozenParameters(names));
    }

    /// <summary>Warns of tensors, each of them once.</summary>
    private void Report(IEnumerable<string> tensors, Action<ILogger, string> warn)
    {
        string[] news = [.. tensors.Where(_reported.Add)];
        if (news.Length > 0)
            warn(Log, NameFilter.List(news, most: 5));
    }
}
