using System.Text.Json;
using System.Text.Json.Serialization;
using Dpwa.Examples.Vision.Training;

namespace Dpwa.Examples.Cifar10;

/// <summary>The result of one epoch.</summary>
/// <param name="Epoch">The number of the epoch, from 1.</param>
/// <param name="Loss">The mean loss of its batches.</param>
/// <param name="TestAccuracy">The test accuracy after the epoch, in [0, 1].</param>
/// <param name="Seconds">The training time in seconds, without tests.</param>
internal sealed record EpochResult(int Epoch, double Loss, double TestAccuracy, double Seconds)
{
    public override string ToString() => $"epoch {Epoch}: loss {Loss:F3}, test accuracy {TestAccuracy:P1}, {Seconds:F1} s";
}

/// <summary>The results of the training.</summary>
internal sealed class Summary(string name, CheckpointInfo? resumed)
{
    private readonly List<EpochResult> _epochs = [];

    public string Name => name;

    public IReadOnlyList<EpochResult> Epochs => _epochs;

    /// <summary>The number of successful exchanges.</summary>
    public int Exchanges { get; private set; }

    /// <summary>The number of failed exchanges.</summary>
    public int Failed { get; private set; }

    /// <summary>The worker's clock at the end.</summary>
    public double Clock { get; set; }

    /// <summary>The number of the first epoch to train, from 1.</summary>
    [JsonIgnore]
    public int FirstEpoch => (resumed?.Epoch ?? 0) + 1;

    /// <summary>The best test accuracy so far, including that of the checkpoint.</summary>
    [JsonIgnore]
    public double Best { get; private set; } = resumed?.Accuracy ?? double.NegativeInfinity;

    /// <summary>Adds the exchanges of an epoch, even if it was interrupted.</summary>
    public void Count(EpochMeter meter)
    {
        Exchanges += meter.Averaged;
        Failed += meter.Failed;
    }

    /// <summary>Adds an epoch. Returns true if it has the best accuracy so far.</summary>
    public bool Add(EpochResult epoch)
    {
        _epochs.Add(epoch);
        bool best = epoch.TestAccuracy > Best;
        Best = Math.Max(Best, epoch.TestAccuracy);
        return best;
    }

    public string ToJson() => JsonSerializer.Serialize(this, Json);

    private static readonly JsonSerializerOptions Json = new() { PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower };
}
