using Dpwa.Hosting;
using Dpwa.Progress;

namespace Dpwa.TorchSharp.Loading;

/// <summary>The data of a <see cref="DpwaTraining"/>.</summary>
internal interface IBatchSource : IDisposable
{
    /// <summary>The number of samples that are read twice, so that the workers can compare them.</summary>
    const int Probed = 8;

    /// <summary>Returns the plan that the training asks for. It is called once, before the other methods.</summary>
    /// <exception cref="ArgumentException">The length does not fit the data.</exception>
    PlanRequest PreparePlan(int? epochs, long? steps, DpwaTrainingOptions options);

    /// <summary>If the workers divide the data, gives the engine some samples and prepares to read them.</summary>
    void PrepareData(Worker worker);
}

/// <inheritdoc/>
internal interface IBatchSource<out TBatch> : IBatchSource
{
    /// <summary>Draws a batch for the current step. The sequence has that one element, and its end frees the batch's tensors.</summary>
    IEnumerable<TBatch> Next(Worker worker);
}
