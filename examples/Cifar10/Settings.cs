using System.Text.RegularExpressions;
using Dpwa.Examples.Vision;
using Dpwa.Examples.Vision.Data;
using Microsoft.Extensions.Logging;
using TorchSharp;

namespace Dpwa.Examples.Cifar10;

/// <summary>The values of the command line. <see cref="CommandLine"/> describes each option.</summary>
internal sealed partial record Settings
{
    public required string Name { get; init; }
    public required string? ConfigFile { get; init; }
    public required string Model { get; init; }
    public required double LearningRate { get; init; }
    public required int BatchSize { get; init; }
    public required int Epochs { get; init; }
    public required string? Data { get; init; }
    public required int? TrainSize { get; init; }
    public required bool Resume { get; init; }
    public required int Seed { get; init; }
    public required int? Threads { get; init; }
    public required string CheckpointDirectory { get; init; }
    public required string Device { get; init; }
    public required string? TraceDirectory { get; init; }
    public required int? TestEvery { get; init; }
    public required TimeSpan StepTime { get; init; }
    public required int? Alternate { get; init; }

    /// <summary>The path of this worker's best model.</summary>
    public string CheckpointFile => Path.Combine(CheckpointDirectory, FileName("best"));

    /// <summary>Returns the name of a file of this worker.</summary>
    public string FileName(string extension) => $"{string.Join('_', Name.Split(Path.GetInvalidFileNameChars()))}.{extension}";

    /// <summary>Validates all values.</summary>
    /// <exception cref="VisionException">A value is invalid. The message has one line per error.</exception>
    public void Validate()
    {
        (bool Right, string Message)[] rules =
        [
            (LearningRate is > 0 and < double.PositiveInfinity, "--lr must be above 0."),
            (BatchSize >= 1, "--batch-size must be at least 1."),
            (Epochs >= 1, "--epochs must be at least 1."),
            (TrainSize is null or >= 1, "--train-size must be at least 1."),
            (Threads is null or >= 1, "--threads must be at least 1."),
            (TestEvery is null or >= 1, "--test-every must be at least 1."),
            (StepTime >= TimeSpan.Zero, "--step-time must be at least 0."),
            (Alternate is null or >= 1, "--alternate must be at least 1."),
            (DeviceName().IsMatch(Device), "--device must be cpu, cuda or cuda:<index>."),
        ];
        if (!rules.All(r => r.Right))
            throw new VisionException(string.Join(Environment.NewLine, rules.Where(r => !r.Right).Select(r => r.Message)));
    }

    /// <summary>Loads the configuration of the cluster. Without one, this is the only worker.</summary>
    public DpwaOptions LoadCluster(ILoggerFactory loggers) => ConfigFile is null
        ? new() { Workers = [new(Name, "127.0.0.1", 0)], LoggerFactory = loggers }
        : DpwaOptions.Load(ConfigFile) with { LoggerFactory = loggers };

    /// <summary>Loads the images of --data, or generates synthetic ones.</summary>
    public DataSet LoadData()
    {
        var data = DataSet.Load(Data);
        return TrainSize is int size ? data with { Train = data.Train.Take(size) } : data;
    }

    /// <summary>Creates the batches of training images. Each worker augments them differently.</summary>
    public ImageBatches TrainingBatches(DataSet data, int rank, torch.Device device) => new(data.Train, BatchSize)
    {
        Augmentation = data.Augmentation,
        Seed = new SplitMix64((ulong)Seed, (ulong)rank).Next(),
        Device = device,
    };

    /// <summary>Sets the number of threads and returns the device.</summary>
    /// <exception cref="VisionException">This machine has no such device.</exception>
    public torch.Device UseDevice()
    {
        if (Threads is int threads)
            torch.set_num_threads(threads);
        if (Device.StartsWith("cuda", StringComparison.Ordinal) && !torch.cuda.is_available())
            throw new VisionException(
                $"--device {Device} requires a GPU and the CUDA build of libtorch, but CUDA is not available.");
        return torch.device(Device);
    }

    [GeneratedRegex("^(cpu|cuda(:[0-9]{1,3})?)$", RegexOptions.ExplicitCapture)]
    private static partial Regex DeviceName();
}
