using Dpwa.Training;
using TorchSharp.Modules;
using IBetas = TorchSharp.torch.optim.IBetas;

namespace Dpwa.TorchSharp.Binding;

/// <summary>Steps the optimizers of a training, each with its settings scaled for the duration of its step.</summary>
/// <param name="optimizers">The program's optimizers.</param>
/// <param name="isScaled">false to leave their settings unchanged.</param>
/// <param name="measuresSlope">Whether the engine may raise the learning rate by the slope. That also needs a single optimizer.</param>
internal sealed class ScaledStep(OptimizerHelper[] optimizers, bool isScaled, bool measuresSlope) : IDisposable
{
    private readonly SlopeProbe? _probe = measuresSlope && optimizers is [var only] ? new(only) : null;
    private readonly HashSet<OptimizerHelper> _stepped = [];

    /// <summary>The kind that the engine's scale is for. Optimizers of another kind keep their settings.</summary>
    public OptimizerKind Kind { get; } =
        isScaled ? KindOf(Array.Find(optimizers, one => one is Adam or AdamW) ?? optimizers[^1]) : OptimizerKind.None;

    /// <summary>Whether an optimizer has stepped since the last <see cref="End"/>.</summary>
    public bool HasBegun => _stepped.Count > 0;

    public IEnumerable<OptimizerHelper> Stepped => _stepped;

    public IEnumerable<OptimizerHelper> Remaining => optimizers.Where(one => !_stepped.Contains(one));

    public void End() => _stepped.Clear();

    /// <summary>Returns what has been measured since the last call, for the engine's next scale.</summary>
    public Slope? TakeSlope(bool isLate = false) => _probe?.Take(isLate);

    public void Dispose() => _probe?.Dispose();

    public void Step(OptimizerHelper optimizer, OptimizerScale scale)
    {
        if (scale.NeedsSlope)
            _probe!.Measure();
        else
            _probe?.Forget();
        if (_probe is { HasScheduleRisen: true })
            scale = scale.WithoutBoost();

        Settings[] own = [];
        if (scale != OptimizerScale.None && KindOf(optimizer) == Kind)
            own = [.. optimizer.ParamGroups.Cast<ParamGroup>().Select(Read)];
        try
        {
            Set(own, scale);
            optimizer.step();
            _stepped.Add(optimizer);
        }
        finally
        {
            Set(own, OptimizerScale.None);
        }
    }

    private static OptimizerKind KindOf(OptimizerHelper optimizer) => optimizer switch
    {
        Adam or AdamW => OptimizerKind.Adam,
        SGD or ASGD => OptimizerKind.Sgd,
        RMSProp or Adagrad or Adamax or NAdam or RAdam => OptimizerKind.Adaptive,
        _ => OptimizerKind.None,
    };

    private static void Set(Settings[] own, OptimizerScale scale)
    {
        foreach ((ParamGroup group, double rate, double? decay, (double, double)? betas) in own)
        {
            group.LearningRate = rate * scale.LearningRate;
            (group.Options as AdamW.Options)?.weight_decay = decay * scale.WeightDecay;
            if (betas is (double beta1, double beta2))
                ((IBetas)group).Betas = (scale.Beta1(beta1), scale.Beta2(beta2));
        }
    }

    private Settings Read(ParamGroup group) => new(
        group, group.LearningRate, (group.Options as AdamW.Options)?.weight_decay,
        Kind == OptimizerKind.Adam ? (group as IBetas)?.Betas : null);

    private readonly record struct Settings(ParamGroup Group, double Rate, double? Decay, (double, double)? Betas);
}
