using System.Diagnostics;
using System.Reflection;
using Dpwa.Configuration;
using Dpwa.Hosting;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Tensors.Selection;
using Dpwa.TorchSharp.Binding;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp;

/// <summary>Trains a TorchSharp model together with other workers by gossip averaging.</summary>
/// <remarks>
/// <para>
/// This is the low-level API. <see cref="DpwaTraining"/> is built on it, and also takes care of the <c>DataLoader</c>, the epochs, the
/// initial weights and the learning rate.
/// </para>
/// <para>
/// The adapter does not wrap the model, and it averages parameters instead of gradients.
/// Call <see cref="UpdateSend"/> before each batch and <see cref="UpdateWait"/> after the
/// optimizer step, or let <see cref="Step"/> make both calls. Call <see cref="FinalMerge"/> at the end.
/// </para>
/// <para>
/// Parameters and running statistics are averaged in place, in their own element types (see
/// <see cref="ModuleParameterSet"/>). Start all workers from the same weights, for example by using the same seed.
/// </para>
/// <para>
/// This class is not thread-safe.
/// </para>
/// </remarks>
/// <example>
/// <code>
/// using var dpwa = new DpwaTorchAdapter(net, optimizer);
/// double loss = 0;
/// foreach (int[] batch in dpwa.Batches(samples: 60_000, batchSize: 32, epochs: 10))
/// {
///     dpwa.UpdateSend(loss);
///     loss = TrainStep(batch);
///     dpwa.UpdateWait(loss);
/// }
/// dpwa.FinalMerge().Save("model.dat", path =&gt; net.save(path));
/// </code>
/// </example>
public sealed class DpwaTorchAdapter : IDisposable
{
    private readonly ModuleParameterSet _parameters;
    private readonly nn.Module _net;
    private readonly UnaveragedWatch? _unaveraged;
    private readonly FrozenWatch _buffers;
    private readonly TensorComparison _comparison;
    private readonly HashSet<optim.Optimizer> _loadedOptimizers = [];
    private double _lastLoss;
    private bool _isDescribed;

    /// <summary>
    /// Creates an adapter for a model and its optimizers, and joins the run that the launcher describes: <c>dpwa run</c>,
    /// Slurm, <c>mpirun</c>, <c>torchrun</c> or Kubernetes.
    /// </summary>
    /// <remarks>
    /// <see cref="WorkerInfo.Find"/> identifies the worker, and the result is logged to standard error. If there are no
    /// other workers, the model trains alone.
    /// </remarks>
    /// <param name="net">The model, with its final shapes, element types and device. Do not dispose it before the adapter.</param>
    /// <param name="optimizers">
    /// The model's optimizers. Their state, such as Adam's moments, is repaired after a NaN. It is never sent to peers, so
    /// workers can use different optimizers.
    /// </param>
    /// <exception cref="DpwaConfigurationException">
    /// The configuration is invalid, or does not say which worker this process is.
    /// </exception>
    /// <exception cref="DpwaBindException">The worker cannot listen on its address.</exception>
    /// <exception cref="ArgumentException">A tensor cannot be exchanged.</exception>
    public DpwaTorchAdapter(nn.Module net, params OptimizerHelper[] optimizers)
        : this(net, WorkerInfo.Find(), torchOptions: null, optimizers)
    {
    }

    /// <summary>
    /// Creates an adapter from a <see cref="WorkerInfo"/>. Use it if you need the local rank before you create the model,
    /// or want to change the options.
    /// </summary>
    /// <param name="net">The model, with its final shapes, element types and device. Do not dispose it before the adapter.</param>
    /// <param name="worker">The worker's name, rank and configuration, from <see cref="WorkerInfo.Find"/>.</param>
    /// <param name="torchOptions">Selects the tensors to exchange; null for the defaults.</param>
    /// <param name="optimizers">The model's optimizers, whose state is repaired after a NaN.</param>
    /// <exception cref="DpwaConfigurationException">The configuration or a filter is invalid.</exception>
    /// <exception cref="DpwaBindException">The worker cannot listen on its address.</exception>
    /// <exception cref="ArgumentException">A tensor cannot be exchanged.</exception>
    public DpwaTorchAdapter(nn.Module net, WorkerInfo worker, DpwaTorchOptions? torchOptions = null, params OptimizerHelper[] optimizers)
        : this(net, optimizers, torchOptions, parameters => new DpwaConnection(worker, parameters))
    {
    }

    /// <summary>Creates an adapter for a named worker in a configuration file.</summary>
    /// <param name="net">The model, with its final shapes, element types and device. Do not dispose it before the adapter.</param>
    /// <param name="name">The worker's name in the configuration.</param>
    /// <param name="configFile">The path of a YAML configuration file. Files of the original dpwa library are supported too.</param>
    /// <param name="torchOptions">Selects the tensors to exchange; null for the defaults.</param>
    /// <exception cref="DpwaConfigurationException">The configuration or a filter is invalid, or there is no worker
    /// with this name.</exception>
    /// <exception cref="DpwaBindException">The worker cannot listen on its address.</exception>
    /// <exception cref="ArgumentException">A tensor cannot be exchanged.</exception>
    public DpwaTorchAdapter(nn.Module net, string name, string configFile, DpwaTorchOptions? torchOptions = null)
        : this(net, name, DpwaOptions.Load(configFile), torchOptions)
    {
    }

    /// <summary>Creates an adapter for a named worker in <paramref name="options"/>.</summary>
    /// <param name="net">The model, with its final shapes, element types and device. Do not dispose it before the adapter.</param>
    /// <param name="name">The worker's name in the configuration.</param>
    /// <param name="options">The configuration of the cluster.</param>
    /// <param name="torchOptions">Selects the tensors to exchange; null for the defaults.</param>
    /// <exception cref="DpwaConfigurationException">The configuration or a filter is invalid, or there is no worker
    /// with this name.</exception>
    /// <exception cref="DpwaBindException">The worker cannot listen on its address.</exception>
    /// <exception cref="ArgumentException">A tensor cannot be exchanged.</exception>
    public DpwaTorchAdapter(nn.Module net, string name, DpwaOptions options, DpwaTorchOptions? torchOptions = null)
        : this(net, [], torchOptions, parameters => new DpwaConnection(name, options, parameters))
    {
    }

    /// <summary>Joins the cluster with the connection that <paramref name="join"/> returns, such as a simulated one.</summary>
    internal DpwaTorchAdapter(
        nn.Module net, IEnumerable<OptimizerHelper> optimizers, DpwaTorchOptions? torchOptions, Func<IParameterSet, DpwaConnection> join,
        IReadOnlyList<MovingAverage>? averages = null)
    {
        torchOptions ??= new();
        _parameters = new ModuleParameterSet(net, torchOptions, optimizers: optimizers, averages: averages);
        _net = net;
        HashSet<string> ownBuffers = [.. _parameters.OwnBuffers];
        _buffers = new(() => ownBuffers.Count == 0 ? [] : net.named_buffers().Where(one => ownBuffers.Contains(one.name)));
        try
        {
            Connection = join(_parameters);
            _parameters.Log = Worker.Log;
            if (WorldSize > 1 && typeof(Tensor).Assembly.GetCustomAttribute<DebuggableAttribute>() is not { IsJITOptimizerDisabled: true })
                Worker.Log.TorchSharpIsUnprotected();
            _unaveraged = WorldSize > 1 ? new UnaveragedWatch(net, _parameters) : null;
            _comparison = new(net, Selection, Worker);
            WeightsLoaded();
        }
        catch
        {
            Connection?.Dispose();
            _parameters.Dispose();
            throw;
        }
    }

    /// <summary>The underlying connection. It has the progress of the run, the state of the peers, and early stopping.</summary>
    public DpwaConnection Connection { get; }

    internal Worker Worker => Connection.Worker;

    internal TensorSelection Selection => _parameters.Selection;

    /// <summary>Whether steps do not wait for the GPU. Values that Dpwa reads from it are then one step late.</summary>
    internal bool StagesAsynchronously => _parameters.Queue.IsActive;

    /// <summary>The tensors of the moving averages.</summary>
    internal IEnumerable<(string Name, Tensor Tensor)> Averages =>
        _parameters.Tensors.Where(one => one.Kind == TensorKind.MovingAverage).Select(one => (one.Name, one.Tensor));

    /// <summary>The schedulers that were passed to <see cref="Follow"/>.</summary>
    internal List<FollowedScheduler> Schedulers { get; } = [];

    /// <summary>The rank of this worker, from 0 to <see cref="WorldSize"/> - 1.</summary>
    public int Rank => Connection.Rank;

    /// <summary>The number of workers in the run, on all machines.</summary>
    public int WorldSize => Connection.WorldSize;

    /// <inheritdoc cref="DpwaConnection.Batches"/>
    public IEnumerable<int[]> Batches(
        int samples, int batchSize, int? epochs = null, long? steps = null, long seed = 0, bool divideData = true,
        CancellationToken cancellationToken = default)
    {
        DescribeBase();
        return Connection.Batches(samples, batchSize, epochs, steps, seed, divideData, cancellationToken);
    }

    /// <summary>
    /// Drives a learning-rate scheduler by the progress of the whole run, so that fast and slow workers use the same
    /// learning rate.
    /// </summary>
    /// <remarks>
    /// <para>
    /// <see cref="UpdateSend"/> steps the scheduler, so do not call its <c>step</c> method yourself. The scheduler follows
    /// <see cref="DpwaConnection.Progress"/> in a loop over <see cref="Batches"/>, and <see cref="DpwaConnection.Clock"/> otherwise.
    /// </para>
    /// <para>
    /// To resume, call this method before <c>TorchCheckpoint.Load</c>. The first step advances the scheduler from its start to the
    /// progress of the run.
    /// </para>
    /// </remarks>
    /// <param name="scheduler">The scheduler, configured for the epochs or for the average number of steps per worker.</param>
    /// <param name="interval">
    /// Whether it counts steps or epochs. It may be null if the scheduler declares a length that fits the loop, such as <c>T_max</c>.
    /// Otherwise, the first <see cref="UpdateSend"/> throws an <see cref="InvalidOperationException"/>.
    /// </param>
    /// <exception cref="InvalidOperationException">A checkpoint has been loaded into the scheduler's optimizer.</exception>
    public void Follow(optim.lr_scheduler.LRScheduler scheduler, SchedulerInterval? interval = null)
    {
        ArgumentNullException.ThrowIfNull(scheduler);

        // This scheduler depends on a metric, which only the program has.
        if (scheduler is optim.lr_scheduler.impl.ReduceLROnPlateau)
            return;
        var followed = new FollowedScheduler(scheduler, interval);
        if (_loadedOptimizers.Any(followed.Drives))
            throw new InvalidOperationException("The schedule cannot be resumed. Call Follow before TorchCheckpoint.Load.");
        Schedulers.Add(followed);
    }

    /// <summary>Notifies the worker that you have overwritten the weights, for example with <c>net.load</c> to roll back.</summary>
    /// <remarks>
    /// Without this call, the change counts as a training step, and pending updates from peers are added to the loaded
    /// weights. <c>TorchCheckpoint.Load</c> calls it for you if you pass the adapter.
    /// </remarks>
    public void WeightsLoaded()
    {
        _unaveraged?.Forget();
        _buffers.Forget();
        Connection.WeightsLoaded();
        _parameters.SearchNext();
    }

    /// <summary>Starts a training step and an exchange with a peer in the background. Call it before the forward pass.</summary>
    /// <remarks>
    /// With gradient accumulation, call <see cref="UpdateSend"/> and <see cref="UpdateWait"/> once per optimizer step.
    /// </remarks>
    /// <param name="loss">
    /// The loss of the previous step, or 0 before the first step. Only the method <c>dpwa</c> can use it for the mixing
    /// factor.
    /// </param>
    public void UpdateSend(double loss)
    {
        _parameters.Queue.ThrowIfFailed();
        DescribeBase();
        _unaveraged?.Step(StagesAsynchronously);
        Connection.UpdateSend(loss);
        WarnOfChanges(_buffers.Step(StagesAsynchronously));
        foreach (FollowedScheduler scheduler in Schedulers)
            scheduler.Follow(Worker);
        _comparison.BeforeStep();
    }

    /// <summary>
    /// Ends a training step: publishes this worker's update and applies the results of completed exchanges to the model.
    /// Call it after <c>optimizer.step()</c>.
    /// </summary>
    /// <param name="loss">The loss of the batch.</param>
    /// <returns>The outcome of the exchange. A failure of a peer is reported here and never thrown.</returns>
    public UpdateResult UpdateWait(double loss)
    {
        _comparison.AfterStep();
        return Connection.UpdateWait(loss);
    }

    /// <summary>
    /// Runs one training step: calls <see cref="UpdateSend"/>, then <paramref name="train"/>, then
    /// <see cref="UpdateWait"/>.
    /// </summary>
    /// <remarks>
    /// If <paramref name="train"/> throws, the model is not averaged in this step, and the exchange continues in the next
    /// one.
    /// </remarks>
    /// <param name="train">A function that trains on one batch, including the optimizer step, and returns the loss.</param>
    /// <returns>The outcome of the exchange.</returns>
    public UpdateResult Step(Func<double> train)
    {
        ArgumentNullException.ThrowIfNull(train);
        UpdateSend(_lastLoss);
        _lastLoss = train();
        return UpdateWait(_lastLoss);
    }

    /// <summary>
    /// Ends training on this worker and replaces its model with the final model of the run: the mean of the workers' last
    /// models.
    /// </summary>
    /// <remarks>
    /// Call this method once on every worker, after the last <see cref="UpdateWait"/>. It waits for workers that are still
    /// training, but not for failed ones. Stale models and outliers are left out of the mean. If this worker's model cannot
    /// be merged because it is not finite, the worker keeps it and logs the reason. With sparse gossip, only the worker that saves
    /// may get the final model; see <see cref="MergeResult.HasFinalModel"/>.
    /// </remarks>
    /// <param name="loss">The last loss. It does not affect the result.</param>
    /// <param name="wait">
    /// How long to wait for workers that are still training. With null, the wait is ten minutes if a loop over
    /// <see cref="Batches"/> is complete or the run was stopped, unlimited if that loop is not
    /// complete, and the exchange deadline (<see cref="DpwaOptions.DeadlineFor"/>) without such a loop.
    /// </param>
    /// <param name="cancellationToken">
    /// Makes the worker leave. It then merges only if its peers also arrive within two seconds. Nothing is thrown.
    /// </param>
    /// <returns>The result, with which you save the final model exactly once.</returns>
    /// <example>
    /// <code>
    /// dpwa.FinalMerge().Save("model.dat", path =&gt; net.save(path));
    /// </code>
    /// </example>
    public MergeResult FinalMerge(double loss = 0, TimeSpan? wait = null, CancellationToken cancellationToken = default)
    {
        // A worker that leaves must still hand its updates over.
        if (!cancellationToken.IsCancellationRequested)
            _unaveraged?.Check();
        WarnOfChanges(_buffers.Changed());
        _parameters.SearchNext();
        return Connection.FinalMerge(loss, wait, cancellationToken);
    }

    /// <summary>Notifies the peers that this worker is leaving, and closes its connections. The model remains usable.</summary>
    public void Dispose()
    {
        _parameters.Queue.Stop();
        Connection.Dispose();
        _parameters.Dispose();
        _parameters.Queue.Dispose();
        _unaveraged?.Dispose();
        _buffers.Dispose();
    }

    /// <summary>Ends a step like <see cref="UpdateWait"/> if one is under way, and returns the engine's report for the next.</summary>
    internal StepReport Advance(in StepInput input)
    {
        _comparison.AfterStep();
        return Worker.Step(input, Timeout.InfiniteTimeSpan)!.Value;
    }

    /// <summary>Records that a checkpoint is loaded into an optimizer. Returns false if a followed scheduler sets its rates.</summary>
    /// <remarks>
    /// Most schedulers compute the next rate from the current one, and a checkpoint does not restore their position. With the saved
    /// rate, they would apply their decay twice while they catch up.
    /// </remarks>
    internal bool AcceptLoadedRates(optim.Optimizer optimizer)
    {
        _loadedOptimizers.Add(optimizer);
        return !Schedulers.Exists(scheduler => scheduler.Drives(optimizer));
    }

    /// <summary>Lets the peers compare some settings and the frozen weights. Call it before the worker enters the run.</summary>
    internal void Describe(IEnumerable<Fingerprint> settings)
    {
        _isDescribed = true;
        Fingerprint[] all = WorldSize > 1 ? [.. settings, .. Fingerprints.Of(_net, Selection)] : [];
        if (all is not [])
            Worker.Program.SetFingerprints(all);
    }

    /// <inheritdoc cref="UnaveragedWatch.CheckGradients"/>
    internal void CheckGradients() => _unaveraged?.CheckGradients();

    private void DescribeBase()
    {
        if (!_isDescribed)
            Describe(settings: []);
    }

    private void WarnOfChanges(IReadOnlyList<string> buffers)
    {
        if (buffers.Count > 0)
            Worker.Log.OwnBuffers(Words.List(buffers, most: 5), Wording.Current.Include, buffers[0]);
    }
}
