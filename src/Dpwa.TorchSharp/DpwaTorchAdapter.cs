using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Dpwa.Data;
using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.TorchSharp.Binding;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp;

/// <summary>
/// Trains a TorchSharp model together with other workers. Call <see cref="UpdateSend"/> before each batch and
/// <see cref="UpdateWait"/> after it. Parameters, running means and running variances are exchanged
/// in their own element types and averaged in place (see <see cref="ModuleParameterSet"/>).
/// </summary>
/// <remarks>Not thread-safe: call it from one thread at a time.</remarks>
public sealed class DpwaTorchAdapter : IDisposable, IAsyncDisposable
{
    private readonly ModuleParameterSet _parameters;
    private readonly FrozenWatch _frozen;
    private readonly List<(optim.lr_scheduler.LRScheduler Scheduler, long Steps)> _schedules = [];
    private double _lastLoss;

    /// <summary>
    /// Joins the cluster, or trains alone if there is none. <see cref="WorkerInfo.Find"/> determines the worker's name
    /// from the launcher: <c>dpwa run</c>, Slurm, <c>mpirun</c>, <c>torchrun</c> or Kubernetes. Prints the result as
    /// one line to standard error.
    /// </summary>
    /// <param name="net">The model, in its final types and shapes. The caller owns it and must keep it until the
    /// adapter is disposed.</param>
    /// <param name="optimizer">The model's optimizer. Its state, such as Adam's moments, is made valid after a NaN, and
    /// averaged if the workers' data are non-IID. Pass it in all workers or in none.</param>
    /// <param name="torchOptions">Selects the tensors to exchange; null for the defaults.</param>
    /// <exception cref="DpwaConfigurationException">The configuration is invalid, or does not determine which of its
    /// workers this process is.</exception>
    /// <exception cref="DpwaBindException">The worker cannot listen on its address.</exception>
    /// <exception cref="ArgumentException">A tensor cannot be exchanged.</exception>
    public DpwaTorchAdapter(nn.Module net, OptimizerHelper optimizer, DpwaTorchOptions? torchOptions = null)
        : this(net, [optimizer], torchOptions, Launched)
    {
    }

    /// <summary>
    /// Joins the cluster like <see cref="DpwaTorchAdapter(nn.Module, OptimizerHelper, DpwaTorchOptions)"/>, without
    /// an optimizer.
    /// </summary>
    /// <param name="net">The model, in its final types and shapes. The caller owns it and must keep it until the
    /// adapter is disposed.</param>
    /// <param name="torchOptions">Selects the tensors to exchange; null for the defaults.</param>
    /// <exception cref="DpwaConfigurationException">The configuration is invalid, or does not determine which of its
    /// workers this process is.</exception>
    /// <exception cref="DpwaBindException">The worker cannot listen on its address.</exception>
    /// <exception cref="ArgumentException">A tensor cannot be exchanged.</exception>
    [OverloadResolutionPriority(1)] // Without it, the second argument could not be null.
    public DpwaTorchAdapter(nn.Module net, DpwaTorchOptions? torchOptions = null)
        : this(net, [], torchOptions, Launched)
    {
    }

    /// <summary>
    /// Joins the cluster like <see cref="DpwaTorchAdapter(nn.Module, OptimizerHelper, DpwaTorchOptions)"/>, with several
    /// networks that are trained together, such as the two networks of a GAN.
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
    /// Joins the cluster with a place that the program has already found, for example to select a GPU or to change the
    /// options.
    /// </summary>
    /// <param name="net">The model, in its final types and shapes. The caller owns it and must keep it until the
    /// adapter is disposed.</param>
    /// <param name="worker">The worker's place, from <see cref="WorkerInfo.Find"/>.</param>
    /// <param name="torchOptions">Selects the tensors to exchange; null for the defaults.</param>
    /// <exception cref="DpwaConfigurationException">The configuration or a filter is invalid.</exception>
    /// <exception cref="DpwaBindException">The worker cannot listen on its address.</exception>
    /// <exception cref="ArgumentException">A tensor cannot be exchanged.</exception>
    public DpwaTorchAdapter(nn.Module net, WorkerInfo worker, DpwaTorchOptions? torchOptions = null)
        : this(net, [], torchOptions, parameters => new DpwaConnection(worker, parameters))
    {
    }

    /// <summary>Joins the cluster that a configuration file describes.</summary>
    /// <param name="net">The model, in its final types and shapes. The caller owns it and must keep it until the
    /// adapter is disposed.</param>
    /// <param name="name">The worker's name in the configuration.</param>
    /// <param name="configFile">The path of a YAML configuration file. Files of the Python library dpwa work
    /// too.</param>
    /// <param name="torchOptions">Selects the tensors to exchange; null for the defaults.</param>
    /// <exception cref="DpwaConfigurationException">The configuration or a filter is invalid, or there is no worker
    /// with this name.</exception>
    /// <exception cref="DpwaBindException">The worker cannot listen on its address.</exception>
    /// <exception cref="ArgumentException">A tensor cannot be exchanged.</exception>
    public DpwaTorchAdapter(nn.Module net, string name, string configFile, DpwaTorchOptions? torchOptions = null)
        : this(net, name, DpwaOptions.Load(configFile), torchOptions)
    {
    }

    /// <summary>Joins the cluster of <paramref name="options"/>.</summary>
    /// <param name="net">The model, in its final types and shapes. The caller owns it and must keep it until the
    /// adapter is disposed.</param>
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
            _parameters.Log = Connection.Log;
            WeightsLoaded();
        }
        catch
        {
            Connection?.Dispose();
            _parameters.Dispose();
            throw;
        }
    }

    /// <summary>The connection to the cluster. Use it to add and remove peers, for example.</summary>
    public DpwaConnection Connection { get; }

    /// <summary>
    /// Occurs after each exchange, on the thread that trains. The sender is <see cref="Connection"/>.
    /// </summary>
    public event EventHandler<UpdateResult>? Exchanged
    {
        add => Connection.Exchanged += value;
        remove => Connection.Exchanged -= value;
    }

    /// <inheritdoc cref="DpwaConnection.BatchSize"/>
    public int BatchSize(int usual) => Connection.BatchSize(usual);

    /// <summary>The worker's share of the training data, for <see cref="ShardedSampler"/>.</summary>
    public DataShard Shard => Connection.Shard;

    /// <summary>The rank of this worker, from 0 to <see cref="WorldSize"/> - 1.</summary>
    public int Rank => Shard.Rank;

    /// <summary>The number of workers in the run, on all machines.</summary>
    public int WorldSize => Shard.WorldSize;

    /// <summary>The names, shapes and types of the exchanged tensors.</summary>
    public ParameterLayout Layout => _parameters.Layout;

    /// <summary>
    /// The worker's clock. Each <c>UpdateSend</c> adds 1, and each exchange averages it with the peer's clock.
    /// </summary>
    public double Clock => Connection.Clock;

    /// <inheritdoc cref="DpwaConnection.Progress"/>
    public double? Progress => Connection.Progress;

    /// <inheritdoc cref="DpwaConnection.IsEnding"/>
    public bool IsEnding => Connection.IsEnding;

    /// <inheritdoc cref="DpwaConnection.EndTraining"/>
    public void EndTraining(string? reason = null) => Connection.EndTraining(reason);

    /// <inheritdoc cref="DpwaConnection.Steps"/>
    public IEnumerable<long> Steps(long steps) => Connection.Steps(steps);

    /// <inheritdoc cref="DpwaConnection.Batches"/>
    public IEnumerable<int[]> Batches(int samples, int batchSize, int? epochs = null, long? steps = null, long seed = 0) =>
        Connection.Batches(samples, batchSize, epochs, steps, seed);

    /// <inheritdoc cref="DpwaConnection.OwnBatches"/>
    public IEnumerable<int[]> OwnBatches(int samples, int batchSize, int epochs, long seed = 0) =>
        Connection.OwnBatches(samples, batchSize, epochs, seed);

    /// <summary>
    /// Lets a learning-rate scheduler follow the <see cref="Progress"/> of all workers, or without a plan the <see cref="Clock"/>,
    /// so that fast and slow workers have the same rate.
    /// <see cref="UpdateSend"/> steps it from now on: do not step it yourself.
    /// </summary>
    /// <param name="scheduler">The scheduler, made for as many steps as the training has.</param>
    /// <param name="stepsTaken">The number of steps that it has already taken, if you have restored it from a checkpoint.</param>
    public void Follow(optim.lr_scheduler.LRScheduler scheduler, long stepsTaken = 0)
    {
        ArgumentNullException.ThrowIfNull(scheduler);
        _schedules.Add((scheduler, stepsTaken));
    }

    /// <summary>The state of each peer, as this worker sees it.</summary>
    public IReadOnlyList<PeerStatus> Peers => Connection.Peers;

    /// <summary>
    /// Copies the model, clock and round of a peer that is already training, if there is one. Call it in a worker that
    /// joins late, before its first <see cref="UpdateSend"/>. By default (<c>bootstrap: peer</c>), the first
    /// <see cref="UpdateSend"/> does this if a peer has trained much longer.
    /// </summary>
    /// <param name="wait">The longest time to wait without any progress; null for the exchange deadline
    /// (<see cref="DpwaOptions.DeadlineFor"/>).</param>
    /// <exception cref="InvalidOperationException">The worker has already started to train.</exception>
    public BootstrapResult Bootstrap(TimeSpan? wait = null) => Connection.Bootstrap(wait);

    /// <summary>
    /// Tells the worker that you have set the weights yourself, for example with <c>net.load</c> in a roll-back. Otherwise,
    /// the change counts as a step of the training, and what peers have sent meanwhile is added to the loaded weights.
    /// <see cref="TorchCheckpoint.Load"/> calls it if it gets the adapter.
    /// </summary>
    public void WeightsLoaded()
    {
        _frozen.Forget();
        Connection.WeightsLoaded();
        _parameters.SearchNext();
    }

    /// <summary>Starts a step, and an exchange with a peer in the background. Call it before each batch.</summary>
    /// <param name="loss">The last known loss. Some methods for the mixing factor use it.</param>
    public void UpdateSend(double loss)
    {
        Connection.UpdateSend(loss);
        WarnOfFrozen(_frozen.Step());

        // The clock already counts the step that begins. The tolerance covers the rounding of the progress.
        double taken = Progress is null ? Clock - 1 : Connection.ScheduleStep + 1e-6;
        foreach (ref (optim.lr_scheduler.LRScheduler Scheduler, long Steps) schedule in CollectionsMarshal.AsSpan(_schedules))
        {
            for (; schedule.Steps + 1 <= taken; schedule.Steps++)
                schedule.Scheduler.step();
        }
    }

    /// <summary>
    /// Shares what the model has learned and applies the results of exchanges, on the calling thread. Call it after
    /// each batch and its optimizer step. It never throws because of a peer, and never takes longer than the exchange
    /// deadline.
    /// </summary>
    /// <param name="loss">The loss of the batch.</param>
    public UpdateResult UpdateWait(double loss) => Connection.UpdateWait(loss);

    /// <summary>
    /// Does the same as <see cref="UpdateWait"/> without blocking a thread while it waits. The parameters are averaged
    /// on the thread that continues.
    /// </summary>
    /// <param name="loss">The loss of the batch.</param>
    /// <param name="ct">Stops waiting. The model is then unchanged.</param>
    /// <exception cref="OperationCanceledException"><paramref name="ct"/> was cancelled.</exception>
    public ValueTask<UpdateResult> UpdateWaitAsync(double loss, CancellationToken ct = default) => Connection.UpdateWaitAsync(loss, ct);

    /// <summary>
    /// Runs a whole step: <see cref="UpdateSend"/> with the loss of the previous step (0 in the first one), the batch,
    /// and <see cref="UpdateWait"/> with its loss. If <paramref name="train"/> throws, nothing is averaged, and the
    /// next step continues the exchange.
    /// </summary>
    /// <param name="train">Trains on one batch, including the optimizer step, and returns the loss.</param>
    public UpdateResult Step(Func<double> train)
    {
        ArgumentNullException.ThrowIfNull(train);
        UpdateSend(_lastLoss);
        double loss = train();
        UpdateResult result = UpdateWait(loss);
        _lastLoss = loss;
        return result;
    }

    /// <summary>Does the same as <see cref="Step(Func{double})"/> without a loss, which the default method only displays.</summary>
    /// <param name="train">Trains on one batch, including the optimizer step.</param>
    public UpdateResult Step(Action train)
    {
        ArgumentNullException.ThrowIfNull(train);
        UpdateSend(double.NaN);
        train();
        return UpdateWait(double.NaN);
    }

    /// <summary>
    /// Replaces the model with the average of all workers' models at the end of a run. Every worker calls this once,
    /// after its last <see cref="UpdateWait"/>. A worker whose model is not finite keeps it and logs why.
    /// </summary>
    /// <param name="loss">The last loss.</param>
    /// <param name="wait">The longest time to wait for workers that are still training. Null: ten minutes after <see cref="Steps"/>,
    /// <see cref="Batches"/> or <see cref="EndTraining"/>; otherwise, <see cref="DpwaOptions.DeadlineFor"/>.</param>
    public MergeResult FinalMerge(double loss = 0, TimeSpan? wait = null)
    {
        WarnOfFrozen(_frozen.Changed());
        _parameters.SearchNext();
        return Connection.FinalMerge(loss, wait);
    }

    /// <summary>Leaves the cluster. The model keeps its parameters.</summary>
    public void Dispose()
    {
        Connection.Dispose();
        _parameters.Dispose();
    }

    /// <summary>Leaves the cluster. The model keeps its parameters.</summary>
    public async ValueTask DisposeAsync()
    {
        await Connection.DisposeAsync().ConfigureAwait(false);
        _parameters.Dispose();
    }

    private static DpwaConnection Launched(IParameterSet parameters) => new(WorkerInfo.Find(), parameters);

    private void WarnOfFrozen(IReadOnlyList<string> changed)
    {
        if (changed.Count > 0)
            Connection.Log.FrozenParametersChange(NameFilter.List(changed, most: 5));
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
