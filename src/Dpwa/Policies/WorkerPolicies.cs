using System.Numerics.Tensors;
using Dpwa.Codecs;

namespace Dpwa.Policies;

/// <summary>
/// The policies of one worker. A policy takes facts and returns a decision: it has no lock, does no I/O and changes no model. The caller
/// holds the worker's gate; for <see cref="Outliers"/>, the replica's writer lock instead.
/// </summary>
internal sealed class WorkerPolicies
{
    private readonly StepTimer _steps = new();

    public WorkerPolicies(DpwaOptions options, ParameterLayout layout)
    {
        // The original's pull and push-sum stay as they are published.
        bool isSwap = options.Exchange == ExchangeKind.Swap;
        Outliers = new(options, layout);
        NonIid = new(isSwap && options.Policies.NonIidDetection);
        Isolation = new(isSwap && options.Policies.LoadIsolation);
        Wait = new(options, _steps);
        Batches = new(options.Policies.SmallerBatches);
        Codec = new(QuantizedCodec.Supports(layout) ? options.Codec : PayloadCodec.Float32, layout.Range(false).Length, _steps);
    }

    public OutlierFilter Outliers { get; }

    public NonIidDetector NonIid { get; }

    public JumpDetector Jumps { get; } = new();

    public UndoDetector Undo { get; } = new();

    public LoadIsolation Isolation { get; }

    public TrainerWaitPolicy Wait { get; }

    public BatchSizer Batches { get; }

    public CodecSelector Codec { get; }

    /// <summary>Notes the start of a step.</summary>
    public void StepBegan(TimeSpan now) => Batches.Stepped(_steps.Stepped(now));

    /// <summary>Notes samples of a step that has changed the model, and of the correction that gossip had applied before it.</summary>
    public void Learned(ReadOnlySpan<float> step, ReadOnlySpan<float> correction)
    {
        NonIid.Stepped(correction);
        Undo.Stepped(step, correction);
        if (Jumps.Stepped(TensorPrimitives.SumOfSquares(step)))
            NonIid.Disturbed();
    }
}
