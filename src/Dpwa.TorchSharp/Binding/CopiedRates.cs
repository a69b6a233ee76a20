using System.Globalization;
using System.Reflection;
using Dpwa.Hosting;
using Dpwa.StateTransfer;
using static TorchSharp.torch.optim;
using static TorchSharp.torch.optim.lr_scheduler;

namespace Dpwa.TorchSharp.Binding;

/// <summary>
/// Sends the learning rates along with a copy of the model, if they cannot be computed from the progress: the program sets them, or a
/// <c>ReduceLROnPlateau</c> does, whose state goes with them. Rates are relative to the initial ones, which may differ between workers.
/// </summary>
internal sealed class CopiedRates(IEnumerable<Optimizer> optimizers, IEnumerable<LRScheduler> schedulers, Worker worker)
{
    /// <summary>TorchSharp does not expose a scheduler's state.</summary>
    private readonly (LRScheduler Owner, FieldInfo Info)[] _fields =
    [
        .. from scheduler in schedulers.OfType<impl.ReduceLROnPlateau>()
           from name in new[] { "best", "num_bad_epochs", "cooldown_counter" }
           let info = typeof(impl.ReduceLROnPlateau).GetField(name, BindingFlags.Instance | BindingFlags.NonPublic)
           where info is not null
           select (scheduler, info),
    ];

    private readonly IEnumerable<ILearningRateController> _groups = optimizers.SelectMany(optimizer => optimizer.ParamGroups);
    private double[] _published = [];

    public void Publish()
    {
        if (worker.View.WorldSize == 1)
            return;
        double[] state =
        [
            .. _fields.Select(field => Convert.ToDouble(field.Info.GetValue(field.Owner), CultureInfo.InvariantCulture)),
            .. _groups.Select(group => group.LearningRate / BaseOf(group)),
        ];
        if (state.SequenceEqual(_published))
            return;
        _published = state;
        string text = string.Join(' ', state.Select(number => number.ToString(CultureInfo.InvariantCulture)));
        worker.Program.Publish(ProgramPart.Schedules, text);
    }

    /// <summary>Takes the state of the peer whose model was copied, if one has arrived. That of another program is ignored.</summary>
    public void TakeCopy()
    {
        if (worker.Program.Take(ProgramPart.Schedules) is not { } text)
            return;
        double[] state =
            [.. text.Split(' ').Select(word => double.TryParse(word, CultureInfo.InvariantCulture, out double x) ? x : double.NaN)];
        if (state.Length != _published.Length || !state.Skip(_fields.Length).All(rate => double.IsFinite(rate) && rate >= 0))
            return;
        foreach (((LRScheduler scheduler, FieldInfo field), double value) in _fields.Zip(state))
            field.SetValue(scheduler, field.FieldType == typeof(int) ? (int)value : (object)value);
        foreach ((ILearningRateController group, double rate) in _groups.Zip(state.Skip(_fields.Length)))
            group.LearningRate = rate * BaseOf(group);
    }

    private static double BaseOf(ILearningRateController group) =>
        group.InitialLearningRate > 0 ? group.InitialLearningRate : 1;
}
