using static TorchSharp.torch;

namespace Dpwa.TorchSharp;

/// <summary>The optional settings of a <see cref="DpwaTraining"/>.</summary>
public sealed class DpwaTrainingOptions
{
    /// <summary>
    /// A learning-rate scheduler, created as for a single process, or null. Dpwa steps it by the progress of the whole run, so do not call
    /// its <c>step</c> method, unless it is a <c>ReduceLROnPlateau</c>.
    /// </summary>
    public optim.lr_scheduler.LRScheduler? Scheduler { get; init; }

    /// <summary>
    /// How often a single process would step the <see cref="Scheduler"/>. It may be null if the scheduler declares a length that fits the
    /// run, such as <c>T_max</c>, and for a <c>ReduceLROnPlateau</c>.
    /// </summary>
    public SchedulerInterval? SchedulerInterval { get; init; }

    /// <summary>The number of batches per optimizer step, for gradient accumulation. The default is 1.</summary>
    public int Accumulation { get; init; } = 1;

    /// <summary>
    /// The number of DDP ranks for which the program's step counts were written: that many steps of any workers count as one. With 1, the
    /// steps are those of a single process. The default, null, is the world size.
    /// </summary>
    public int? DdpRanks { get; init; }

    /// <summary>
    /// true (the default) to shard the data among the workers; false if each worker has its own data set. The sizes can then differ.
    /// </summary>
    public bool DivideData { get; init; } = true;

    /// <summary>
    /// Whether to apply <see cref="DpwaConnection.Scale"/> to the optimizer during each step. Schedulers and
    /// checkpoints still see your values. The default, null, does so unless <see cref="DivideData"/> is false.
    /// </summary>
    public bool? ScaleLearningRate { get; init; }

    /// <summary>The seed for shuffling. All workers use the first worker's seed. The default is 0.</summary>
    public long Seed { get; init; }

    /// <summary>Selects the tensors to average; null for the defaults.</summary>
    public DpwaTorchOptions? Tensors { get; init; }

    /// <summary>Changes the configuration that the launcher has provided, as in <see cref="WorkerInfo.Find"/>; null to keep it.</summary>
    public Func<DpwaOptions, DpwaOptions>? Configure { get; init; }

    /// <summary>Returns the connection in place of the launcher's, such as a simulated one.</summary>
    internal Func<IParameterSet, DpwaConnection>? Connect { get; init; }
}
