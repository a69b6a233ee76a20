using System.Runtime.CompilerServices;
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
/// The adapter plays the role of PyTorch's <c>DistributedDataParallel</c>, but it does not wrap the model, and it averages
/// parameters instead of gradients. Call <see cref="UpdateSend"/> before each batch and <see cref="UpdateWait"/> after the
/// optimizer step, or let <see cref="Step(Func{double})"/> make both calls. Call <see cref="FinalMerge"/> at the end.
/// </para>
/// <para>
/// Parameters and running statistics are averaged in place, in their own element types (see
/// <see cref="ModuleParameterSet"/>). Start all workers from the same weights, for example by using the same seed. Support
/// for models on a GPU has not been tested on a real GPU.
/// </para>
/// <para>
/// This class is not thread-safe.
/// </para>
/// </remarks>
/// <example>
/// <code>
/// using var dpwa = new DpwaTorchAdapter(net, optimizer);
/// foreach (int[] batch in dpwa.Batches(samples: 60_000, batchSize: 32, epochs: 10))
/// {
///     dpwa.Step(() =&gt;
///     {
///         using var scope = NewDisposeScope();
///         Tensor rows = tensor(batch, int64);
///         Tensor loss = nn.functional.cross_entropy(net.forward(inputs[rows]), labels[rows]);
///         optimizer.zero_grad();
///         loss.backward();
///         optimizer.step();
///         return loss.item&lt;float&gt;();
///     });
/// }
/// dpwa.FinalMerge().Save("model.dat", path =&gt; net.save(path));
/// </code>
/// </example>
public sealed class DpwaTorchAdapter : IDisposable, IAsyncDisposable
{
    private readonly ModuleParameterSet _parameters;
    private readonly FrozenWatch _frozen;
    private readonly TensorComparison _comparison;
    private double _lastLoss;

    /// <summary>
    /// Creates an adapter for a model and its optimizer, and joins the run that the launcher describes: <c>dpwa run</c>,
    /// Slurm, <c>mpirun</c>, <c>torchrun</c> or Kubernetes.
    /// </summary>
    /// <remarks>
    /// <see cref="WorkerInfo.Find"/> identifies the worker, and the result is logged to standard error. If there are no
    /// other workers, the model trains alone.
    /// </remarks>
    /// <param name="net">The model, with its final shapes, element types and device. Do not dispose it before the adapter.</param>
    /// <param name="optimizer">
    /// The model's optimizer. Its state, such as Adam's moments, is repaired after a NaN. It is never sent to peers, so
    /// workers can use different optimizers.
    /// </param>
    /// <param name="torchOptions">Selects the tensors to exchange; null for the defaults.</param>
    /// <exception cref="DpwaConfigurationException">
    /// The configuration is invalid, or does not say which worker this process is.
    /// </exception>
    /// <exception cref="DpwaBindException">The worker cannot listen on its address.</exception>
    /// <exception cref="ArgumentException">A tensor cannot be exchanged.</exception>
    public DpwaTorchAdapter(nn.Module net, OptimizerHelper optimizer, DpwaTorchOptions? torchOptions = null)
        : this(net, [optimizer], torchOptions, Launched)
    {
    }

    /// <summary>Creates an adapter for a model without its optimizer, and joins the run that the launcher describes.</summary>
    /// <param name="net">The model, with its final shapes, element types and device. Do not dispose it before the adapter.</param>
    /// <param name="torchOptions">Selects the tensors to exchange; null for the defaults.</param>
    /// <exception cref="DpwaConfigurationException">
    /// The configuration is invalid, or does not say which worker this process is.
    /// </exception>
    /// <exception cref="DpwaBindException">The worker cannot listen on its address.</exception>
    /// <exception cref="ArgumentException">A tensor cannot be exchanged.</exception>
    [OverloadResolutionPriority(1)] // Without it, the second argument could not be null.
    public DpwaTorchAdapter(nn.Module net, DpwaTorchOptions? torchOptions = null)
        : this(net, [], torchOptions, Launched)
    {
    }

    /// <summary>
    /// Creates an adapter for several networks that are trained together, such as the generator and discriminator of a GAN,
    /// and joins the run that the launcher describes.
    /// </summary>
    /// <param name="nets">The networks, in the same order in every worker. Their tensors are named <c>0.…</c>,
    /// <c>1.…</c> and so on.</param>
    /// <param name="optimizers">Their optimizers, in any order; null for none.</param>
    /// <param name="torchOptions">Selects the tensors to exchange; null for the defaults.</param>
    public DpwaTorchAdapter(
        IReadOnlyList<nn.Module> nets, IReadOnlyList<OptimizerHelper>? optimizers = null, DpwaTorchOptions? torchOptions = null)
        : this(new Networks(nets), optimizers ?? [], torchOptions, Launched)
    {
    }

    /// <summary>
    /// Creates an adapter from a <see cref="WorkerInfo"/>. Use it if you need the local rank before you create the model,
    /// or want to change the options.
    /// </summary>
    /// <param name="net">The model, with its final shapes, element types and device. Do not dispose it before the adapter.</param>
    /// <param name="worker">The worker's name, rank and configuration, from <see cref="WorkerInfo.Find"/>.</param>
    /// <param name="torchOptions">Selects the tensors to exchange; null for the defaults.</param>
    /// <exception cref="DpwaConfigurationException">The configuration or a filter is invalid.</exception>
    /// <exception cref="DpwaBindException">The worker cannot listen on its address.</exception>
    /// <exception cref="ArgumentException">A tensor cannot be exchanged.</exception>
    public DpwaTorchAdapter(nn.Module net, WorkerInfo worker, DpwaTorchOptions? torchOptions = null)
        : this(net, [], torchOptions, parameters => new DpwaConnection(worker, parameters))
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
        nn.Module net, IEnumerable<OptimizerHelper> optimizers, DpwaTorchOptions? torchOptions, Func<IParameterSet, DpwaConnection> join)
    {
        _parameters = new ModuleParameterSet(net, torchOptions, optimizers: optimizers);
        _frozen = new(net, _parameters.Frozen);
        try
        {
            Connection = join(_parameters);
            _parameters.Log = Connection.Worker.Log;
            _comparison = new(net, new(torchOptions?.Include ?? [], torchOptions?.Exclude ?? []), Connection);
            WeightsLoaded();
        }
        catch
        {
            Connection?.Dispose();
            _parameters.Dispose();
            throw;
        }
    }

    /// <summary>The underlying connection. Use it to read the worker's status or to add and remove peers, for example.</summary>
    public DpwaConnection Connection { get; }

    /// <summary>
    /// Occurs at the end of each <see cref="UpdateWait"/> whose outcome is not <see cref="UpdateOutcome.Skipped"/>. The
    /// sender is <see cref="Connection"/>.
    /// </summary>
    public event EventHandler<UpdateResult>? Exchanged
    {
        add => Connection.Exchanged += value;
        remove => Connection.Exchanged -= value;
    }

    /// <summary>The schedulers that were passed to <see cref="Follow"/>.</summary>
    internal FollowedSchedulers Schedulers { get; } = new();

    /// <summary>This worker's rank and the world size, for <see cref="ShardedSampler"/>.</summary>
    public DataShard Shard => Connection.Shard;

    /// <summary>The rank of this worker, from 0 to <see cref="WorldSize"/> - 1.</summary>
    public int Rank => Shard.Rank;

    /// <summary>The number of workers in the run, on all machines.</summary>
    public int WorldSize => Shard.WorldSize;

    /// <summary>The names, shapes and types of the exchanged tensors.</summary>
    public ParameterLayout Layout => _parameters.Layout;

    /// <summary>The approximate mean number of steps that the workers have taken; see <see cref="DpwaConnection.Clock"/>.</summary>
    public double Clock => Connection.Clock;

    /// <inheritdoc cref="DpwaConnection.Progress"/>
    public double? Progress => Connection.Progress;

    /// <inheritdoc cref="DpwaConnection.Metrics"/>
    public RunMetrics Metrics => Connection.Metrics;

    /// <inheritdoc cref="DpwaConnection.IsMain"/>
    public bool IsMain => Connection.IsMain;

    /// <inheritdoc cref="DpwaConnection.AdamFactor"/>
    public double AdamFactor => Connection.AdamFactor;

    /// <inheritdoc cref="DpwaConnection.IsEnding"/>
    public bool IsEnding => Connection.IsEnding;

    /// <inheritdoc cref="DpwaConnection.EndTraining"/>
    public void EndTraining(string? reason = null) => Connection.EndTraining(reason);

    /// <inheritdoc cref="DpwaConnection.Steps"/>
    public IEnumerable<long> Steps(long steps) => Connection.Steps(steps);

    /// <inheritdoc cref="DpwaConnection.Batches"/>
    public IEnumerable<int[]> Batches(int samples, int batchSize, int? epochs = null, long? steps = null, long seed = 0) =>
        Connection.Batches(samples, batchSize, epochs, steps, seed);

    /// <inheritdoc cref="DpwaConnection.LongBatches"/>
    public IEnumerable<long[]> LongBatches(long samples, int batchSize, int? epochs = null, long? steps = null, long seed = 0) =>
        Connection.LongBatches(samples, batchSize, epochs, steps, seed);

    /// <inheritdoc cref="DpwaConnection.OwnBatches"/>
    public IEnumerable<int[]> OwnBatches(int samples, int batchSize, int epochs, long seed = 0) =>
        Connection.OwnBatches(samples, batchSize, epochs, seed);

    /// <summary>
    /// Drives a learning-rate scheduler by the progress of the whole run, so that fast and slow workers use the same
    /// learning rate.
    /// </summary>
    /// <remarks>
    /// <para>
    /// <see cref="UpdateSend"/> steps the scheduler, so do not call its <c>step</c> method yourself. The scheduler follows
    /// <see cref="Progress"/> in a loop over <see cref="Steps"/> or <see cref="Batches"/>, and <see cref="Clock"/>
    /// otherwise.
    /// </para>
    /// <para>
    /// To resume, create the scheduler first. Then call this method and <see cref="TorchCheckpoint.Load"/> with the adapter,
    /// in either order. The first step advances the scheduler from its start to the progress of the run.
    /// </para>
    /// </remarks>
    /// <param name="scheduler">The scheduler, configured for the epochs or for the average number of steps per worker.</param>
    /// <param name="interval">
    /// Whether it counts steps or epochs. It may be null if the scheduler declares a length that fits the loop, such as <c>T_max</c>.
    /// Otherwise, the first <see cref="UpdateSend"/> throws an <see cref="InvalidOperationException"/>.
    /// </param>
    /// <exception cref="InvalidOperationException">
    /// The learning rate has changed since a checkpoint was loaded, for example because the scheduler was created afterwards.
    /// </exception>
    /// <example>
    /// <code>
    /// dpwa.Follow(optim.lr_scheduler.CosineAnnealingLR(optimizer, T_max: 20_000));
    /// if (File.Exists(checkpoint))
    ///     TorchCheckpoint.Load(checkpoint, net, optimizer, dpwa);
    /// foreach (long step in dpwa.Steps(20_000))
    ///     dpwa.Step(() =&gt; Train(NextBatch()));
    /// TorchCheckpoint.Save(checkpoint, net, optimizer, dpwa);
    /// </code>
    /// </example>
    public void Follow(optim.lr_scheduler.LRScheduler scheduler, SchedulerInterval? interval = null)
    {
        ArgumentNullException.ThrowIfNull(scheduler);
        Schedulers.Add(scheduler, interval);
    }

    /// <summary>The state of each peer, as this worker sees it.</summary>
    public IReadOnlyList<PeerStatus> Peers => Connection.Peers;

    /// <summary>
    /// Initializes the model, the clock and the step count from a peer that is already training (state transfer). Call it
    /// before the first <see cref="UpdateSend"/>.
    /// </summary>
    /// <remarks>
    /// You rarely need to call this method. By default, the first <see cref="UpdateSend"/> copies the model of a peer that
    /// has trained much longer.
    /// </remarks>
    /// <param name="wait">
    /// How long to wait while the transfer makes no progress, or null for the exchange deadline
    /// (<see cref="DpwaOptions.DeadlineFor"/>).
    /// </param>
    /// <returns>The peer whose model was copied, or the reason why none was.</returns>
    /// <exception cref="InvalidOperationException">Training has already started.</exception>
    public BootstrapResult Bootstrap(TimeSpan? wait = null) => Connection.Bootstrap(wait);

    /// <summary>Notifies the worker that you have overwritten the weights, for example with <c>net.load</c> to roll back.</summary>
    /// <remarks>
    /// Without this call, the change counts as a training step, and pending updates from peers are added to the loaded
    /// weights. <see cref="TorchCheckpoint.Load"/> calls it for you if you pass the adapter.
    /// </remarks>
    public void WeightsLoaded()
    {
        _frozen.Forget();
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
        Connection.UpdateSend(loss);
        WarnOfFrozen(_frozen.Step());
        Schedulers.Follow(Connection);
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
    /// Ends a training step like <see cref="UpdateWait"/>, but waits asynchronously. The model may be updated on another
    /// thread.
    /// </summary>
    /// <param name="loss">The loss of the batch.</param>
    /// <param name="ct">Cancels the wait but not the exchange. The next call continues to wait for it.</param>
    /// <returns>The outcome of the exchange.</returns>
    /// <exception cref="OperationCanceledException"><paramref name="ct"/> was cancelled.</exception>
    public ValueTask<UpdateResult> UpdateWaitAsync(double loss, CancellationToken ct = default)
    {
        _comparison.AfterStep();
        return Connection.UpdateWaitAsync(loss, ct);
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
        double loss = train();
        UpdateResult result = UpdateWait(loss);
        _lastLoss = loss;
        return result;
    }

    /// <summary>Runs one training step without reporting a loss. The default method needs the loss only for monitoring.</summary>
    /// <param name="train">A function that trains on one batch, including the optimizer step.</param>
    /// <returns>The outcome of the exchange.</returns>
    public UpdateResult Step(Action train)
    {
        ArgumentNullException.ThrowIfNull(train);
        UpdateSend(double.NaN);
        train();
        return UpdateWait(double.NaN);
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
    /// <see cref="Steps"/> or <see cref="Batches"/> is complete or the run was stopped, unlimited if that loop is not
    /// complete, and the exchange deadline (<see cref="DpwaOptions.DeadlineFor"/>) without such a loop.
    /// </param>
    /// <returns>The result, with which you save the final model exactly once.</returns>
    /// <example>
    /// <code>
    /// dpwa.FinalMerge().Save("model.dat", path =&gt; net.save(path));
    /// </code>
    /// </example>
    public MergeResult FinalMerge(double loss = 0, TimeSpan? wait = null)
    {
        WarnOfFrozen(_frozen.Changed());
        _parameters.SearchNext();
        return Connection.FinalMerge(loss, wait);
    }

    /// <summary>Notifies the peers that this worker is leaving, and closes its connections. The model remains usable.</summary>
    public void Dispose()
    {
        Connection.Dispose();
        _parameters.Dispose();
    }

    /// <summary>Notifies the peers that this worker is leaving, and closes its connections. The model remains usable.</summary>
    public async ValueTask DisposeAsync()
    {
        await Connection.DisposeAsync().ConfigureAwait(false);
        _parameters.Dispose();
    }

    private static DpwaConnection Launched(IParameterSet parameters) => new(WorkerInfo.Find(), parameters);

    private void WarnOfFrozen(IReadOnlyList<string> changed)
    {
        if (changed.Count > 0)
            Connection.Worker.Log.FrozenParametersChange(NameFilter.List(changed, most: 5));
    }

    /// <summary>Several networks as one module. Never dispose it: that would dispose the networks.</summary>
    internal sealed class Networks : nn.Module
    {
        public Networks(IReadOnlyList<nn.Module> nets)
            : base(nameof(Networks))
        {
            ArgumentNullException.ThrowIfNull(nets);
            for (int i = 0; i < nets.Count; i++)
                register_module($"{i}", nets[i]);
        }
    }
}
