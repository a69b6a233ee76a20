using Dpwa.Membership;
using Dpwa.Tensors.Selection;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Binding;

/// <summary>Samples the optimizer and the frozen weights, so that the engine can tell one experiment from another.</summary>
internal static class Fingerprints
{
    private const int Matrices = 16;

    public static IEnumerable<Fingerprint> Of(params OptimizerHelper[] optimizers)
    {
        ParamGroup[] groups = [.. optimizers.SelectMany(optimizer => optimizer.ParamGroups).Cast<ParamGroup>()];
        yield return new(FingerprintKind.LearningRate, "initial learning rate", [.. groups.Select(one => (float)one.InitialLearningRate)]);

        // Each optimizer has its own class of options. Schedulers may have cycled the momentum and the first beta.
        yield return OfOption(FingerprintKind.WeightDecay, "weight_decay");
        yield return OfOption(FingerprintKind.Setting, "beta2");

        Fingerprint OfOption(FingerprintKind kind, string name)
        {
            IEnumerable<object?> values = groups.Select(one => one.Options.GetType().GetField(name)?.GetValue(one.Options));
            return new(kind, $"optimizer's {name}", [.. values.OfType<double>().Select(one => (float)one)]);
        }
    }

    /// <summary>Leaves out copies of the averaged weights, such as a moving average, which each worker may initialize at random.</summary>
    public static Fingerprint[] Of(nn.Module net, TensorSelection selection)
    {
        HashSet<string> names = [.. selection.Tensors.Select(tensor => tensor.Name)];
        ILookup<bool, Fingerprint> all = net.named_parameters()
            .Where(one => selection.Accepts(one.name) && one.parameter is { Dimensions: > 1, is_sparse: false } matrix
                && matrix.is_floating_point() && matrix.device_type != DeviceType.META)
            .ToLookup(one => names.Contains(one.name), one => Of(one.name, one.parameter));
        Fingerprint[] frozen = [.. all[false].Where(one => !all[true].Any(trained => trained.Values.SequenceEqual(one.Values)))];
        int count = Math.Min(frozen.Length, Matrices);
        return [.. Enumerable.Range(0, count).Select(part => frozen[IndexIn(part, count, frozen.Length)])];
    }

    /// <summary>Picks one matrix of each part. A fixed stride could always meet the same kind of layer, or miss the top layers.</summary>
    private static int IndexIn(int part, int parts, int matrices)
    {
        int start = part * matrices / parts, end = (part + 1) * matrices / parts;
        return part == parts - 1 ? end - 1 : start + part * part % (end - start);
    }

    private static Fingerprint Of(string name, Tensor matrix)
    {
        using DisposeScope scope = NewDisposeScope();
        long start = matrix.numel() / (2 * Fingerprint.MaxCount) * Fingerprint.MaxCount;
        Tensor block = matrix.detach().reshape(-1).slice(0, start, start + Fingerprint.MaxCount, 1);
        return new(FingerprintKind.FrozenWeights, name, [.. block.cpu().to(ScalarType.Float32).data<float>()]);
    }
}
