namespace Dpwa.Examples.CharGpt.Training;

/// <summary>The result of one worker.</summary>
/// <param name="Name">The name of the worker.</param>
/// <param name="Steps">The number of trained batches.</param>
/// <param name="TrainLoss">The mean loss of the last batches, in nats per character.</param>
/// <param name="ValidationLoss">The loss on the validation text, in nats per character.</param>
/// <param name="Exchanges">The number of successful exchanges.</param>
/// <param name="Failed">The number of steps whose exchange failed.</param>
/// <param name="BytesReceived">The number of payload bytes received from peers. Sent bytes are not reported, because a
/// worker cannot count what its peers read from shared memory.</param>
internal sealed record WorkerSummary(
    string Name, int Steps, double TrainLoss, double ValidationLoss, long Exchanges, int Failed, long BytesReceived)
{
    /// <summary>The perplexity, which is the exponential of the validation loss.</summary>
    public double Perplexity => Math.Exp(ValidationLoss);
}
