using System.Text.Json.Serialization;

namespace Dpwa.Tests.Digits;

/// <summary>The model of one worker during training.</summary>
/// <param name="Name">The worker's name.</param>
/// <param name="Step">The number of batches trained so far.</param>
/// <param name="TestLoss">The mean cross-entropy of the test images, in nats.</param>
/// <param name="TestAccuracy">The fraction of test images classified correctly.</param>
internal sealed record Progress(string Name, long Step, double TestLoss, double TestAccuracy)
{
    public Progress(string name, long step, (double Loss, double Accuracy) test)
        : this(name, step, test.Loss, test.Accuracy)
    {
    }

    public override string ToString() =>
        FormattableString.Invariant($"{Name}: step {Step}, test loss {TestLoss:F3}, test accuracy {TestAccuracy:P1}");
}

/// <summary>The result of one worker.</summary>
/// <param name="Name">The worker's name.</param>
/// <param name="Images">The number of images that the worker trained on.</param>
/// <param name="Labels">The number of different digits among them.</param>
/// <param name="Steps">The number of trained batches.</param>
/// <param name="TrainLoss">The moving average of the training loss, in nats.</param>
/// <param name="TestAccuracy">The fraction of test images classified correctly at the end.</param>
/// <param name="Averaged">The number of steps that averaged with a peer, whichever worker started the exchange.</param>
/// <param name="Without">The number of steps whose exchange failed or found no peer, for example because the others had
/// left.</param>
/// <param name="Failed">The number of failed attempts to exchange with a peer, including those before it had
/// started.</param>
/// <param name="BytesReceived">The number of payload bytes received from peers.</param>
internal sealed record WorkerResult(
    string Name,
    int Images,
    int Labels,
    long Steps,
    double TrainLoss,
    double TestAccuracy,
    int Averaged,
    int Without,
    long Failed,
    long BytesReceived)
{
    public override string ToString() => FormattableString.Invariant(
        $"{Name}: {TestAccuracy:P1} accuracy after {Steps} steps on {Images} images of {Labels} digits; averaged in {Averaged} steps");
}

[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.SnakeCaseLower)]
[JsonSerializable(typeof(Progress))]
[JsonSerializable(typeof(WorkerResult))]
internal sealed partial class ResultJson : JsonSerializerContext;
