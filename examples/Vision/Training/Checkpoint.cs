using System.Globalization;
using Dpwa.TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch.nn;

namespace Dpwa.Examples.Vision.Training;

/// <summary>The description of a checkpoint.</summary>
/// <param name="Model">The name of the model.</param>
/// <param name="Images">The shape of its images.</param>
/// <param name="Epoch">The number of trained epochs.</param>
/// <param name="Accuracy">The accuracy on the test images, in [0, 1].</param>
/// <param name="Loss">The moving average of the training loss.</param>
public sealed record CheckpointInfo(string Model, string Images, int Epoch, double Accuracy, double Loss);

/// <summary>
/// Saves and loads a model, its optimizer and its worker in one file, with a description (see
/// <see cref="TorchCheckpoint"/>).
/// </summary>
public static class Checkpoint
{
    /// <summary>Writes the file, completely or not at all.</summary>
    public static void Save(string path, CheckpointInfo info, Module net, OptimizerHelper optimizer, DpwaTorchAdapter? worker = null)
    {
        ArgumentNullException.ThrowIfNull(info);
        TorchCheckpoint.Save(path, net, optimizer, worker, notes: new Dictionary<string, string>
        {
            ["model"] = info.Model,
            ["images"] = info.Images,
            ["epoch"] = info.Epoch.ToString(CultureInfo.InvariantCulture),
            ["accuracy"] = info.Accuracy.ToString(CultureInfo.InvariantCulture),
            ["loss"] = info.Loss.ToString(CultureInfo.InvariantCulture),
        });
    }

    /// <summary>Loads the file into a model, an optimizer and a worker of the same kind.</summary>
    /// <exception cref="DpwaCheckpointException">The file is missing, damaged, or belongs to another model or other
    /// images.</exception>
    public static CheckpointInfo Load(
        string path, string model, string images, Module net, OptimizerHelper optimizer, DpwaTorchAdapter? worker = null)
    {
        IReadOnlyDictionary<string, string> notes = TorchCheckpoint.Load(path, net, optimizer, worker);

        // Different models may have the same tensors.
        if (!notes.TryGetValue("model", out string? ofModel) || !notes.TryGetValue("images", out string? ofImages))
            throw new VisionException($"'{path}' is not a checkpoint of this program.");
        if (ofModel != model || ofImages != images)
            throw new VisionException($"The checkpoint '{path}' is for {ofModel} with {ofImages} images, not {model} with {images}.");
        return new(
            model,
            images,
            int.Parse(notes["epoch"], CultureInfo.InvariantCulture),
            double.Parse(notes["accuracy"], CultureInfo.InvariantCulture),
            double.Parse(notes["loss"], CultureInfo.InvariantCulture));
    }
}
