using System.Numerics.Tensors;
using Dpwa.Codecs;
using Dpwa.Model;

namespace Dpwa.Policies;

/// <summary>
/// The policies of one worker. A policy takes facts and returns a decision: it has no lock, does no I/O and changes no model. The caller
/// holds the worker's gate; for the two filters, the replica's writer lock instead.
/// </summary>
internal sealed class WorkerPolicies
{
    private readonly bool _mayShareOptimizerState;
    private readonly long _optimizerBytes;

    public WorkerPolicies(DpwaOptions options, ParameterLayout layout)
    {
        // The original's pull and push-sum stay as they are published.
        bool isSwap = options.Exchange == ExchangeKind.Swap;
        Options = options;
        Outliers = new(options, layout);
        NonIid = new(isSwap && options.Policies.NonIidDetection);
        Isolation = new(isSwap && options.Policies.LoadIsolation);
        Wait = new(options, Steps);
        Batches = new(options.Policies.SmallerBatches);
        ModelRange model = layout.Range(withOptimizerState: false);
        FragmentFilter = new(Outliers, model.Blocks);
        Codec = new(options.Codec, model.Length, QuantizedLayout.Of(layout).BytesOf(model), Steps);
        Fragments = new(options, layout, Steps);
        Copies = new(isSwap && options.Policies.Fragments, layout, Steps);
        _optimizerBytes = ExchangePlanner.CanQuantizeAll(layout) ? layout.Range(withOptimizerState: true).Length - model.Length : 0;
        _mayShareOptimizerState = isSwap && layout.HasOptimizerState && options.Policies.AverageOptimizerState;
    }

    public DpwaOptions Options { get; }

    public StepTimer Steps { get; } = new();

    public OutlierFilter Outliers { get; }

    public FragmentFilter FragmentFilter { get; }

    public NonIidDetector NonIid { get; }

    public JumpDetector Jumps { get; } = new();

    public UndoDetector Undo { get; } = new();

    public LoadIsolation Isolation { get; }

    public TrainerWaitPolicy Wait { get; }

    public BatchSizer Batches { get; }

    public CodecSelector Codec { get; }

    public FragmentSizer Fragments { get; }

    public CopySizer Copies { get; }

    public AveragingRate Rate { get; } = new();

    /// <summary>Whether this worker asks for quantized differences on the link that it has used last.</summary>
    public bool Quantizes => Codec.PrefersQuantized(Fragments.Expected(default));

    /// <summary>Whether the trainer publishes the optimizer's state. It helps only with non-IID data, and is never divided.</summary>
    public bool SharesOptimizerState =>
        _mayShareOptimizerState && NonIid.IsSuspected && Rate.Limit == FragmentLimit.None && Copies.HasTimeForOptimizerState;

    /// <summary>Notes the start of a step.</summary>
    public void StepBegan(TimeSpan now) => Batches.Stepped(Steps.Stepped(now));

    /// <summary>Notes samples of a step that has changed the model, and of the correction that gossip had applied before it.</summary>
    public void Learned(ReadOnlySpan<float> step, ReadOnlySpan<float> correction)
    {
        NonIid.Stepped(step, correction);
        Undo.Stepped(step, correction);
        if (Jumps.Stepped(TensorPrimitives.SumOfSquares(step)))
            NonIid.Disturbed();
        Codec.OptimizerBytes = SharesOptimizerState ? _optimizerBytes : 0;
    }
}
