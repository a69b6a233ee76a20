using Dpwa.Monitoring;

namespace Dpwa.Tensors.Selection;

/// <summary>
/// Decides which tensors of a model are exchanged, and in which role. Adapters only list their tensors, so workers of all frameworks
/// get the same layout for the same model.
/// </summary>
/// <remarks>
/// The selection has three stages. Tensors that stay local, such as counters, masks and frozen parameters, are set aside.
/// The user's patterns then filter the rest, and <see cref="TiedTensors"/> removes those that share memory. The result also
/// lists what was left out, so that the adapter can warn about it.
/// </remarks>
/// <param name="filter">The user's patterns.</param>
/// <param name="includesFrozen">true to exchange frozen parameters too.</param>
internal sealed class TensorSelector(NameFilter filter, bool includesFrozen)
{
    public NameFilter Filter => filter;

    /// <summary>Selects tensors, in the order of the list. Memory that several tensors share is selected once.</summary>
    /// <exception cref="DpwaConfigurationException">A pattern matches nothing, or nothing is selected.</exception>
    /// <exception cref="ArgumentException">A selected tensor cannot be exchanged, or two of them overlap in part.</exception>
    public TensorSelection Select(IReadOnlyList<ListedTensor> tensors)
    {
        ListedTensor[] candidates = [.. tensors.Where(t => RoleOf(t) is not null && !IsLeftOutAsFrozen(t))];
        if (candidates.Length == 0)
        {
            throw new DpwaConfigurationException([new(null, 0, 0, "The model has no parameters to exchange: there are none, or all are "
                + $"frozen.{Wording.Current.AdviceOnEmptyModel}")]);
        }

        ListedTensor[] ownBuffers = [.. tensors.Where(t => t.IsNotableBuffer && RoleOf(t) is null)];
        ListedTensor[] frozen = [.. tensors.Where(IsLeftOutAsFrozen)];
        filter.ThrowIfUseless(NamesOf(candidates), NamesOf(ownBuffers), NamesOf(frozen));

        ListedTensor[] accepted = [.. candidates.Where(t => filter.Accepts(t.Name))];
        foreach (ListedTensor tensor in accepted)
            tensor.ThrowIfUnusable();
        IReadOnlyList<ListedTensor> exchanged = TiedTensors.WithoutRepeats(accepted);

        ListedTensor[] trained = [.. exchanged.Where(t => t.Kind == TensorKind.Parameter)];
        HashSet<nint> addresses = [.. exchanged.Select(t => t.Address).Where(address => address != 0)];
        return new TensorSelection(this, [.. exchanged.Select(t => t.Describe(RoleOf(t)!.Value))])
        {
            Exchanged = exchanged,
            Frozen = [.. frozen.Where(t => t.HasMean && filter.Accepts(t.Name) && !addresses.Contains(t.Address))],
            OwnBuffers = [.. ownBuffers.Where(t => filter.Accepts(t.Name))],
            TrainedAsCopies = TrainedAsCopies(trained, tensors),
        };
    }

    /// <summary>
    /// Returns the exchangeable tensors of a model that has changed, including frozen ones. Unusable tensors are skipped
    /// instead of causing an exception, because training must continue.
    /// </summary>
    public IReadOnlyList<ListedTensor> Usable(IEnumerable<ListedTensor> tensors)
    {
        ListedTensor[] usable = [.. tensors.Where(t => RoleOf(t) is not null && filter.Accepts(t.Name) && t.Problem is null)];
        return TiedTensors.WithoutRepeats(usable, skipsOverlapping: true);
    }

    /// <summary>
    /// Detects master weights: returns the parameters that no optimizer trains, if an optimizer trains tensors of matching
    /// size outside the model, individually or flattened. Either condition alone is normal, as with a loss that has
    /// parameters, or an optimizer that the adapter was not given.
    /// </summary>
    private static string[] TrainedAsCopies(ListedTensor[] trained, IReadOnlyList<ListedTensor> all)
    {
        long[] foreignSizes = [.. all.Where(t => t.Kind == TensorKind.Foreign).Select(t => t.Elements)];
        if (foreignSizes.Length == 0)
            return [];

        ListedTensor[] withoutOptimizer = [.. trained.Where(t => !t.HasOptimizer)];
        if (withoutOptimizer.Length == trained.Length || foreignSizes.Sum() >= withoutOptimizer.Sum(t => t.Elements))
            return NamesOf(withoutOptimizer);
        return NamesOf(withoutOptimizer.Where(t => foreignSizes.Contains(t.Elements)));
    }

    private static string[] NamesOf(IEnumerable<ListedTensor> tensors) => [.. tensors.Select(t => t.Name)];

    /// <summary>Returns a tensor's role in averaging, or null if it stays local, such as a mask, a memory bank or a counter.</summary>
    private TensorRole? RoleOf(ListedTensor tensor)
    {
        if (!tensor.HasMean)
            return null;
        if (tensor.IsStatistic)
            return TensorRole.Statistic;
        return tensor.Kind switch
        {
            TensorKind.MovingAverage => TensorRole.MovingAverage,
            TensorKind.Buffer when filter.Names(tensor.Name) => TensorRole.Statistic,
            TensorKind.Buffer or TensorKind.Foreign => null,
            _ => TensorRole.Parameter,
        };
    }

    private bool IsLeftOutAsFrozen(ListedTensor tensor) => !includesFrozen && tensor.IsFrozen;
}
