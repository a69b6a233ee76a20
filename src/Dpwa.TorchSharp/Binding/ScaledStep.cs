using TorchSharp.Modules;
using IBetas = TorchSharp.torch.optim.IBetas;

namespace Dpwa.TorchSharp.Binding;

/// <summary>Steps an optimizer, with its settings scaled for the duration of the step.</summary>
internal sealed class ScaledStep(OptimizerHelper optimizer, bool isScaled)
{
    public OptimizerKind Kind { get; } = !isScaled ? OptimizerKind.None : optimizer switch
    {
        Adam or AdamW => OptimizerKind.Adam,
        SGD or ASGD => OptimizerKind.Sgd,
        RMSProp or Adagrad or Adamax or NAdam or RAdam => OptimizerKind.Adaptive,
        _ => OptimizerKind.None,
    };

    public void Step(OptimizerScale scale)
    {
        Settings[] own = scale == OptimizerScale.None ? [] : [.. optimizer.ParamGroups.Cast<ParamGroup>().Select(Read)];
        try
        {
            Set(own, scale);
            optimizer.step();
        }
        finally
        {
            Set(own, OptimizerScale.None);
        }
    }

    private static void Set(Settings[] own, OptimizerScale scale)
    {
        foreach ((ParamGroup group, double rate, double? decay, (double, double)? betas) in own)
        {
            group.LearningRate = rate * scale.LearningRate;
            (group.Options as AdamW.Options)?.weight_decay = decay * scale.WeightDecay;
            if (betas is var (beta1, beta2))
                ((IBetas)group).Betas = (scale.Beta1(beta1), scale.Beta2(beta2));
        }
    }

    private Settings Read(ParamGroup group) => new(
        group, group.LearningRate, (group.Options as AdamW.Options)?.weight_decay,
        Kind == OptimizerKind.Adam ? (group as IBetas)?.Betas : null);

    private readonly record struct Settings(ParamGroup Group, double Rate, double? Decay, (double, double)? Betas);
}
