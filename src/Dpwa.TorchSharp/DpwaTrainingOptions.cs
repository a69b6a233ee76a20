using Dpwa.Configuration.Launchers;
using Microsoft.Extensions.Logging;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp;

/// <summary>The optional settings of a <see cref="DpwaTraining"/>.</summary>
/// <remarks>
/// The environment variables <c>DPWA_DDP_RANKS</c>, <c>DPWA_DIVIDE_DATA</c> and <c>DPWA_SCALE_LR</c> replace the defaults
/// of the properties that you do not set.
/// </remarks>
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

    /// <summary>
    /// A function that maps the progress of the run, from 0 to 1, to a multiplier of each parameter group's
    /// <c>InitialLearningRate</c>; or null. Use it in place of a <see cref="Scheduler"/>.
    /// </summary>
    public Func<double, double>? Schedule { get; init; }

    /// <summary>Moving averages of the weights, which each step updates. Pass the same ones on all workers.</summary>
    public IReadOnlyList<MovingAverage> MovingAverages { get; init; } = [];

    /// <summary>
    /// The global step at which the run continues, if the program has loaded a checkpoint in its own format. Like <c>steps</c>, it counts
    /// steps per worker, unless you set <see cref="DdpRanks"/>. The default is 0.
    /// </summary>
    public long StepsDone { get; init; }

    /// <summary>The number of batches per optimizer step, for gradient accumulation. The default is 1.</summary>
    public int Accumulation { get; init; } = 1;

    /// <summary>
    /// The number of DDP ranks for which the program's step counts were written: that many steps of any workers count as one. With 1, the
    /// steps are those of a single process. The default, null, is the world size.
    /// </summary>
    public int? DdpRanks { get => field ?? EnvironmentOptions.Current.DdpRanks; init; }

    /// <summary>
    /// true (the default) to shard the data among the workers; false if each worker has its own data set. The sizes can then differ.
    /// </summary>
    public bool DivideData { get; init; } = EnvironmentOptions.Current.DivideData ?? true;

    /// <summary>
    /// Whether to apply <see cref="DpwaConnection.Scale"/> to the optimizer during each step, and to raise a learning rate
    /// that is clearly too low, as docs/concepts/recipes.md describes. Schedulers and checkpoints still see your values. The default,
    /// null, does so, but if <see cref="DivideData"/> is false, it only weights each worker by the size of its data set.
    /// </summary>
    public bool? ScaleLearningRate { get => field ?? EnvironmentOptions.Current.ScaleLearningRate; init; }

    /// <summary>The seed for shuffling. All workers use the first worker's seed. The default is 0.</summary>
    public long Seed { get; init; }

    /// <summary>Selects the tensors to average; null for the defaults.</summary>
    public DpwaTorchOptions? Tensors { get; init; }

    /// <summary>
    /// The token of a run to join without a launcher, or null. <c>Join</c> then waits for a rank. For several trainings in one run, or
    /// for more control, use a <see cref="DpwaRendezvous"/>.
    /// </summary>
    public string? Token { get; init; }

    /// <summary>The worker's rank and configuration, such as <see cref="DpwaRendezvous.Worker"/>; null to ask the launcher.</summary>
    public WorkerInfo? Worker { get; init; }

    /// <summary>The factory for Dpwa's loggers, such as the host's. With null, important messages go to standard error.</summary>
    public ILoggerFactory? LoggerFactory { get; init; }

    /// <summary>Changes the configuration that the launcher has provided, as in <see cref="WorkerInfo.Find"/>; null to keep it.</summary>
    public Func<DpwaOptions, DpwaOptions>? Configure { get; init; }

    /// <summary>Returns the connection in place of the launcher's, such as a simulated one.</summary>
    internal Func<IParameterSet, DpwaConnection>? Connect { get; init; }

    /// <summary>Returns the worker's configuration. All start from the weights of rank 0.</summary>
    internal DpwaOptions ApplyTo(DpwaOptions found)
    {
        DpwaOptions own = Configure?.Invoke(found) ?? found;
        return own with
        {
            LoggerFactory = LoggerFactory ?? own.LoggerFactory,
            Bootstrap = own.Bootstrap == BootstrapSource.Peer ? BootstrapSource.First : own.Bootstrap,
        };
    }

    internal void Validate()
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(Accumulation, 1);
        ArgumentOutOfRangeException.ThrowIfLessThan(DdpRanks ?? 1, 1, nameof(DdpRanks));
        ArgumentOutOfRangeException.ThrowIfNegative(StepsDone);
        if (Token is not null && Worker is not null)
            throw new ArgumentException("Set either Token or Worker in the options, not both.");
    }
}
