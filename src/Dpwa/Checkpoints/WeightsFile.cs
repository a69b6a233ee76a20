using System.Text.RegularExpressions;
using Dpwa.Configuration;
using Dpwa.Tensors.Selection;

namespace Dpwa.Checkpoints;

/// <summary>
/// Loads a model from any file that Dpwa writes. A pulled, kept or rescued one has only the exchanged tensors: no frozen parameters, few
/// buffers, and tied weights only once.
/// </summary>
/// <remarks>
/// Tensors are matched by name, in a pulled adapter by their <see cref="PeftNames"/>. The moving average of a tensor is stored under that
/// tensor's name with a suffix such as <c>.ema</c>. A strict load requires all tensors of the model from a TorchSharp checkpoint, but only
/// the exchanged ones from any other file.
/// </remarks>
internal static partial class WeightsFile
{
    /// <summary>The name of torch's random state. A file that has it is a TorchSharp checkpoint, with all tensors of its model.</summary>
    public const string RandomState = "dpwa.random.cpu";

    /// <summary>Loads the tensors that the file has, or changes nothing if it does not fit.</summary>
    /// <param name="file">The file.</param>
    /// <param name="model">All parameters and persistent buffers of the model.</param>
    /// <param name="open">Returns the memory for the tensor with an index.</param>
    /// <param name="takesAverage">true to load the first moving average of each tensor that has one.</param>
    /// <param name="isStrict">true to require the tensors that workers exchange by default.</param>
    /// <exception cref="DpwaCheckpointException">The file does not fit.</exception>
    public static void Load(CheckpointFile file, ListedTensor[] model, Func<int, LiveTensor> open, bool takesAverage, bool isStrict)
    {
        string? adapter = file.Texts.GetValueOrDefault(PeftNames.AdapterKey);
        model = [.. model.Select(tensor => tensor with { Name = PeftNames.Saved(tensor.Name, adapter) })];
        HashSet<string> namesInFile = [.. file.Tensors.Select(tensor => tensor.Name)];
        HashSet<string> namesInModel = [.. model.Select(tensor => tensor.Name)];
        ILookup<string, string> averages = namesInFile.Except(namesInModel)
            .Where(name => AverageSuffix().IsMatch(name))
            .Order(StringComparer.Ordinal)
            .ToLookup(name => AverageSuffix().Replace(name, ""));
        if (takesAverage && averages.Count == 0)
            file.Refuse("it has no moving average");

        string[] missing = MissingTensors(model, namesInFile);
        bool needsAll = isStrict && namesInFile.Contains(RandomState);
        if (isStrict && !needsAll && missing is not [])
            file.Refuse($"it lacks {Words.List(missing, most: 3)} (if the run froze or excluded these, load with 'strict' off)");

        // Averages come last, because a tied weight has one under only one of its names.
        IEnumerable<LiveTensor> targets =
            from index in Enumerable.Range(0, model.Length)
            let name = model[index].Name
            where needsAll || namesInFile.Contains(name)
            let source = takesAverage ? averages[name].FirstOrDefault(name) : name
            orderby source != name
            select open(index).Named(source);
        file.Load([.. targets], IsKnown);

        bool IsKnown(string name) =>
            namesInModel.Contains(name)
            || AverageSuffix().IsMatch(name)
            || name.StartsWith(CheckpointFile.Reserved, StringComparison.Ordinal);
    }

    /// <summary>Loads a file into native memory. The function gets a tensor's index and size, and returns its address.</summary>
    public static void Load(string path, ListedTensor[] model, Func<int, long, nint> memoryOf, bool takesAverage, bool isStrict)
    {
        using var file = new CheckpointFile(path);
        Load(file, model, Open, takesAverage, isStrict);

        LiveTensor Open(int index)
        {
            var stored = StoredTensor.Of(model[index]);
            nint address = memoryOf(index, stored.ByteLength);
            return new LiveTensor(stored, Save: Copy, Load: Copy);

            void Copy(CopyElements copy) => LiveTensor.Copy(address, stored.ByteLength, copy);
        }
    }

    /// <summary>Returns the tensors that workers exchange by default, but that are not among the names in a file.</summary>
    private static string[] MissingTensors(ListedTensor[] model, HashSet<string> namesInFile)
    {
        // Tied weights are stored under only one of their names. That one comes first, so that it stands for all.
        IEnumerable<ListedTensor> trained = model.Where(tensor => !tensor.IsFrozen).OrderBy(tensor => !namesInFile.Contains(tensor.Name));
        var selector = new TensorSelector(new([], []), includesFrozen: false);
        return [.. selector.Usable(trained).Select(tensor => tensor.Name).Except(namesInFile)];
    }

    [GeneratedRegex(@"\.ema\d*$")]
    private static partial Regex AverageSuffix();
}
