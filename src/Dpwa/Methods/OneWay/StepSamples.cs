using System.Numerics.Tensors;
using Dpwa.Averaging;
using Dpwa.Model;
using Dpwa.Policies;

namespace Dpwa.Methods.OneWay;

/// <summary>
/// Watches a sample of the weights in every step. A visit reaches only a part of the model, so the sample finds a NaN or a jump earlier.
/// </summary>
internal sealed class StepSamples(ParameterLayout layout, WorkerPolicies policies, MethodRunner runner)
{
    private readonly StepSampler _sampler = new(layout);

    /// <summary>The size of the samples in bytes.</summary>
    public int Bytes => _sampler.Bytes;

    /// <summary>The squared norm of the last step that has changed the samples.</summary>
    public double LastStep { get; private set; }

    /// <inheritdoc cref="StepSampler.Of"/>
    public ReadOnlySpan<byte> Of(IParameterSet model) => _sampler.Of(model);

    /// <inheritdoc cref="StepSampler.ListTransfers"/>
    public void ListTransfers(List<DeviceTransfer> transfers, int buffer, int offset) => _sampler.ListTransfers(transfers, buffer, offset);

    /// <summary>Records the change since the last call as a training step. Returns its squared norm.</summary>
    public double Trained(ReadOnlySpan<byte> samples)
    {
        if (!_sampler.Trained(samples))
            return 0;
        double squared = TensorPrimitives.SumOfSquares(_sampler.Step);
        if (!double.IsFinite(squared))
        {
            runner.HasFoundNotFinite = true;
            return squared;
        }

        if (TensorPrimitives.IsFiniteAll(_sampler.Correction))
            policies.Learned(_sampler.Step, _sampler.Correction);
        return LastStep = squared;
    }

    /// <inheritdoc cref="StepSampler.Corrected"/>
    public void Corrected(ReadOnlySpan<byte> samples) => _sampler.Corrected(samples);
}
