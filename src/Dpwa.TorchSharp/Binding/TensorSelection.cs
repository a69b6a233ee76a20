using Dpwa.Model;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Binding;

/// <summary>A tensor of the model that can be exchanged.</summary>
internal sealed record SelectedTensor(string Name, Tensor Tensor, TensorRole? Role)
{
    /// <summary>
    /// Describes the tensor for the core. The address is known only in host memory. On a device,
    /// <c>named_parameters()</c> already removes duplicate tensor objects.
    /// </summary>
    public ModelTensor Describe(bool withAddress = false)
    {
        string type = Tensor.dtype == ScalarType.Byte ? "uint8" : Tensor.dtype.ToString().ToLowerInvariant();
        nint address = withAddress && Tensor.device_type == DeviceType.CPU ? HostMemory.AddressOf(Tensor) : 0;
        return new(Name, Role, type, Tensor.shape, Tensor.is_sparse ? Tensor.shape : Tensor.stride(), address);
    }
}

/// <summary>
/// Selects the tensors of a module that are exchanged, in the order of <c>named_parameters()</c> and then
/// <c>named_buffers()</c>. Memory that several tensors share is selected once.
/// </summary>
internal sealed class TensorSelection
{
    private readonly nn.Module _module;
    private readonly NameFilter _filter;
    private readonly bool _includesFrozen;
    private readonly HashSet<string> _frozen = new(StringComparer.Ordinal);
    private readonly OptimizerHelper[] _optimizers;

    /// <summary>
    /// Creates a selection. Frozen parameters are determined now, because the selection must stay the same in all workers.
    /// </summary>
    /// <param name="module">The model.</param>
    /// <param name="options">Selects its tensors.</param>
    /// <param name="optimizers">Optimizers whose moments belong to the selection, besides the one in the options.</param>
    /// <exception cref="DpwaConfigurationException">A filter matches nothing, or the filters select
    /// nothing.</exception>
    public TensorSelection(nn.Module module, DpwaTorchOptions options, IEnumerable<OptimizerHelper> optimizers)
    {
        _module = module;
        _optimizers = [.. optimizers.Append(options.Optimizer).OfType<OptimizerHelper>().Distinct()];
        _filter = new NameFilter(options.Include, options.Exclude);
        _includesFrozen = options.FrozenParameters == FrozenParameters.Include;
        if (!_includesFrozen)
        {
            _frozen.UnionWith(
                from p in module.named_parameters()
                where !p.parameter.requires_grad && ModelTensor.RoleOf(p.name, isTrained: false, isBuffer: false) == TensorRole.Parameter
                select p.name);
        }

        string[] names = [.. Candidates().Select(c => c.Name)];
        if (names.Length == 0)
            throw new DpwaConfigurationException([new(null, 0, 0, "The model has no parameters to exchange. Does its constructor call "
                + "RegisterComponents() at the end? (Frozen parameters count only with FrozenParameters.Include.)")]);
        if (_optimizers.Length > 0 && !OptimizerMoments.TrainAny(_optimizers, module))
            throw new DpwaConfigurationException([new(null, 0, 0, "The optimizer trains none of this model's parameters. Create it from "
                + "net.parameters(), after the model has its final device and type.")]);
        OwnBuffers = [.. Buffers().Where(b => b.Describe().IsOwnBuffer).Select(b => b.Name)];
        _filter.ThrowIfUseless(names, OwnBuffers);
    }

    public IReadOnlyList<string> OwnBuffers { get; }

    /// <summary>
    /// Identifies the tensor objects that the module holds now. It changes if one is added, removed, replaced, frozen or
    /// unfrozen.
    /// </summary>
    public int Fingerprint
    {
        get
        {
            var hash = default(HashCode);
            foreach ((string name, Parameter parameter) in _module.named_parameters())
                hash.Add((name, parameter.Handle, parameter.requires_grad));
            foreach (SelectedTensor buffer in Buffers())
                hash.Add((buffer.Name, buffer.Tensor.Handle));
            return hash.ToHashCode();
        }
    }

    /// <summary>Returns the tensors to exchange.</summary>
    /// <exception cref="ArgumentException">A tensor cannot be exchanged, or two tensors overlap in part.</exception>
    public ExchangedTensor[] Select()
    {
        List<SelectedTensor> selected = Selected();
        foreach (SelectedTensor tensor in selected)
        {
            if (Problem(tensor) is { } problem)
                throw tensor.Describe().Unusable(problem);
        }

        IEnumerable<int> kept = ModelTensor.WithoutRepeats([.. selected.Select(s => s.Describe(withAddress: true))]);
        return [.. kept.Select(i => new ExchangedTensor(selected[i].Tensor, selected[i].Describe().Info, selected[i].Tensor.dtype))];
    }

    /// <summary>
    /// Returns the tensors that the module holds now, by name. Leaves out those that cannot be exchanged instead of
    /// throwing, because a training goes on whatever becomes of its model.
    /// </summary>
    public Dictionary<string, SelectedTensor> Present()
    {
        List<SelectedTensor> present = Selected();
        present.RemoveAll(tensor => Problem(tensor) is not null);
        IEnumerable<int> kept = ModelTensor.WithoutRepeats([.. present.Select(s => s.Describe(withAddress: true))], skipsOverlapping: true);
        return kept.Select(i => present[i]).ToDictionary(s => s.Name, StringComparer.Ordinal);
    }

    /// <summary>Also finds a tensor that the module shares under another name.</summary>
    public bool Has(string name) => _module.get_parameter(name) is not null || _module.get_buffer(name) is not null;

    public bool IsTrained(SelectedTensor tensor) => tensor.Role == TensorRole.Statistic || tensor.Tensor.requires_grad || _includesFrozen;

    /// <summary>
    /// Returns the names of the parameters that were frozen when this selection was created and are trained now.
    /// </summary>
    public IEnumerable<string> Unfrozen() =>
        from p in _module.named_parameters()
        where p.parameter.requires_grad && _frozen.Contains(p.name) && _filter.Accepts(p.name)
        select p.name;

    /// <summary>Returns what the filters select, and then the optimizers' moments of it.</summary>
    private List<SelectedTensor> Selected()
    {
        List<SelectedTensor> selected = [.. Candidates().Where(c => _filter.Accepts(c.Name))];
        return [.. selected, .. OptimizerMoments.Of(_optimizers, selected)];
    }

    /// <summary>Returns everything that could be exchanged.</summary>
    private IEnumerable<SelectedTensor> Candidates()
    {
        IEnumerable<SelectedTensor> parameters =
            from p in _module.named_parameters()
            where !_frozen.Contains(p.name)
            select new SelectedTensor(p.name, p.parameter, ModelTensor.RoleOf(p.name, p.parameter.requires_grad, isBuffer: false));
        return parameters.Concat(Buffers()).Where(tensor => tensor.Describe().IsCandidate);
    }

    /// <summary>Returns the buffers, without non-persistent ones, which the model computes itself.</summary>
    private IEnumerable<SelectedTensor> Buffers() =>
        from b in _module.named_buffers(recurse: true, include_nonpersistent: false)
        select new SelectedTensor(b.name, b.buffer, ModelTensor.RoleOf(b.name, isTrained: false, isBuffer: true));

    /// <summary>Returns the reason why the tensor cannot be exchanged; null if it can.</summary>
    private static string? Problem(SelectedTensor selected) =>
        selected.Tensor.is_sparse ? "is sparse"
        : selected.Tensor.device_type == DeviceType.META ? "has no values (it is on the meta device)"
        : selected.Describe().Problem;
}
