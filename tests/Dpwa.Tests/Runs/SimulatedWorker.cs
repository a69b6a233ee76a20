using System.Runtime.InteropServices;
using Dpwa.Progress;
using Dpwa.Replication;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Runs;

/// <summary>
/// One process of a <see cref="SimulatedRun"/>: it trains, merges and saves. Its weights are the truth that the ledger is checked against:
/// training on a sample adds 1 to a weight that belongs to that sample alone. It polls the calls that block, as Python does.
/// </summary>
internal sealed class SimulatedWorker(SimulatedRun run, int rank, int batch, double slowdown) : IParameterSet
{
    /// <summary>The index of the weight that counts steps, and that of the first sample. Those between give the model its norm.</summary>
    public const int Depth = 0, FirstSample = 64;

    /// <summary>Small, so that the samples in the same block are not rounded away beside it.</summary>
    private const float DepthPerStep = 1f / 4096;

    private VirtualHost _host = null!;

    public ParameterLayout Layout => run.Layout;

    public float[] Weights { get; private set; } =
        [0, .. Enumerable.Repeat(100f, FirstSample - 1), .. new float[run.Layout.Elements - FirstSample]];

    public int Rank => rank;

    public string Name => $"w{rank + 1}";

    /// <summary>The samples of a step. Without a plan, each step counts as one.</summary>
    public int Batch => run.Scenario.HasPlan ? batch : 1;

    /// <summary>The steps that the worker takes in a <see cref="SimulatedRun.StepTime"/>.</summary>
    public double Speed => 1 / slowdown;

    /// <summary>The time of each step.</summary>
    public List<TimeSpan> StepTimes { get; } = [];

    public TimeSpan StartedAt { get; } = run.Cluster.Now;

    /// <summary>The steps in the relay's saved model when this process started.</summary>
    public long KeptAtStart { get; } = run.Kept.LastOrDefault()?.Ledger.ContainedSteps ?? 0;

    /// <summary>The steps of which the model had heard at the first step of this process; null before that.</summary>
    public long? KnownAtFirstStep { get; private set; }

    public DpwaConnection Dpwa { get; private set; } = null!;

    public RecordingLogs Logs { get; } = new();

    public bool IsRunning => !_host.IsDown;

    public bool IsAwake => IsRunning && !_host.IsFrozen;

    public bool IsTraining { get; private set; } = true;

    public bool IsLeaving { get; private set; }

    /// <summary>Whether the process has got SIGTERM, so that it ends its loop and leaves through the final merge.</summary>
    public bool IsPreempted { get; set; }

    /// <summary>Whether the process has ended before its program did.</summary>
    public bool WasKilled { get; private set; } = true;

    /// <summary>Whether the final merge has failed, because the worker was cut off from its peers.</summary>
    public bool HasGivenUp { get; private set; }

    /// <summary>Whether it had then been offline for longer than the outage timeout, and still was.</summary>
    public bool GaveUpOffline { get; private set; }

    /// <summary>Whether sparse gossip had brought all samples to this worker when its loop ended.</summary>
    public bool HadCompleteModel { get; private set; }

    /// <summary>The samples of all steps.</summary>
    public long Samples { get; private set; }

    /// <summary>The result, once the worker has got it.</summary>
    public MergeResult? Result { get; private set; }

    /// <summary>The weights with which the worker has entered the final merge; null before that.</summary>
    public float[]? LastWeights { get; private set; }

    /// <summary>The most steps of its depth that the model has lost in one step.</summary>
    public double LargestSetback { get; private set; }

    /// <summary>The moves of the schedule in each step.</summary>
    public List<double> Jumps { get; } = [];

    public Span<byte> Segment(int index) =>
        MemoryMarshal.AsBytes(Weights.AsSpan(index * FirstSample, (int)Layout.Tensors[index].Elements));

    public void Start(DpwaOptions options, (float[] Weights, CheckpointState State)? checkpoint, bool isRestarted)
    {
        Dpwa = run.Cluster.Connect(rank, this, options with { LoggerFactory = Logs }, isRestarted);
        _host = run.Cluster.Host(rank)!;
        if (checkpoint is var (weights, state))
        {
            Weights = [.. weights];
            Dpwa.Worker.Checkpoints.Import(state);
        }

        Inside.RecordOf(Dpwa).Changed += () => run.Reached(this, Inside.RecordOf(Dpwa).View.Self);
        run.Cluster.Events.Watch(RunAsync());
    }

    /// <summary>Lets the program close its connection and exit, wherever it is.</summary>
    public void Leave() => IsLeaving = true;

    public void Kill(bool silently = false)
    {
        WasKilled |= IsRunning;
        run.Cluster.Kill(rank, silently);
    }

    private async ValueTask RunAsync()
    {
        try
        {
            await TrainAsync();
        }
        catch (DpwaConfigurationException e) when (e.Message.Contains("has resumed a different run", StringComparison.Ordinal))
        {
            // Checkpoints from before all workers have met carry different IDs. Such a worker fails, and the others complete the run.
            Leave();
        }
        catch (DpwaConfigurationException e) when (e.Message.Contains("has already made progress", StringComparison.Ordinal))
        {
            // The worker has seen the last model vanish. A new machine knows nothing of it, and begins again.
            Leave();
            run.Replace(this);
        }

        IsTraining = false;
        HadCompleteModel = Dpwa.Worker.Parts.Ledgers is { IsSparse: true } clock && clock.SharedLedger(new()).IsFull;
        if (IsRunning && !IsLeaving)
        {
            LastWeights = [.. Weights];
            if (!IsPreempted)
                run.Finished();
        }

        while (await GoesOnAsync(TimeSpan.Zero) && !TryMerge())
            await GoesOnAsync(SimulatedRun.StepTime / 4);

        // The program on a spot machine leaves an unfinished model only to the relay.
        bool skipsSave = run.Scenario.DrawsTransferSteps && Result is { Summary.IsFinal: false } && IsPreempted;
        if (Result?.Saving is { } saving && !skipsSave)
        {
            saving.Begin("model.dat");
            while (await GoesOnAsync(TimeSpan.Zero) && !saving.TryAwaitTurn(TimeSpan.Zero))
                await GoesOnAsync(SimulatedRun.StepTime / 4);
            while (saving.IsDue && await GoesOnAsync(TimeSpan.Zero) && !Dpwa.Worker.TryTakeFinalModel(TimeSpan.Zero))
                await GoesOnAsync(SimulatedRun.StepTime / 4);
            if (saving.IsDue && await GoesOnAsync(4 * SimulatedRun.StepTime))
                run.Save(this);
        }

        WasKilled = !IsRunning || IsLeaving;
        if (IsRunning)
            await Dpwa.DisposeAsync();
    }

    /// <summary>Returns false if the final merge has not ended yet.</summary>
    private bool TryMerge()
    {
        try
        {
            return (Result = Dpwa.Worker.Merge(timeout: null, TimeSpan.Zero, IsPreempted)) is not null;
        }
        catch (DpwaCutOffException)
        {
            GaveUpOffline = run.IsOfflineForLong(rank);
            return HasGivenUp = true;
        }
    }

    private async ValueTask TrainAsync()
    {
        PlanRequest? request = run.RequestOf(rank, batch);
        if (request is not null)
            Dpwa.Worker.BeginPlan(request);
        while (await GoesOnAsync(TimeSpan.Zero)
            && (request is null ? !Dpwa.Worker.BeginStep(1, TimeSpan.Zero) : Dpwa.Worker.Continues(TimeSpan.Zero) is null))
            await GoesOnAsync(SimulatedRun.StepTime / 4);

        Queue<DrawnBatch> prefetched = [];
        while (IsRunning && !IsLeaving && (request is null ? Dpwa.Clock < run.Scenario.Steps : Dpwa.Worker.Continues(TimeSpan.Zero)!.Value))
        {
            while (request is not null && prefetched.Count <= request.Prefetch)
                prefetched.Enqueue(Dpwa.Worker.Batches.Draw(batch));
            (double position, float depth) = (Dpwa.Progress ?? 0, Weights[Depth]);
            Dpwa.UpdateSend(1);
            KnownAtFirstStep ??= Dpwa.Worker.Parts.Ledgers.KnownSteps;
            if (!await GoesOnAsync(SimulatedRun.StepTime * slowdown))
                return;
            Train(prefetched.TryDequeue(out DrawnBatch? next) ? next : null);
            while (Dpwa.Worker.EndStep(1, TimeSpan.Zero) is null)
            {
                if (!await GoesOnAsync(SimulatedRun.StepTime / 20))
                    return;
            }

            Dpwa.Worker.Loop.Progress.Refresh();
            Jumps.Add((Dpwa.Progress ?? 0) - position);
            LargestSetback = Math.Max(LargestSetback, (depth - Weights[Depth]) / DepthPerStep);
            run.Stepped(this);
            if (IsPreempted)
                return;
        }
    }

    private void Train(DrawnBatch? drawn)
    {
        Weights[Depth] += DepthPerStep;
        StepTimes.Add(run.Cluster.Now);
        if (drawn is null)
            Weights[FirstSample + run.Read(this, run.Reads.Count, run.Total)]++;
        Dpwa.Worker.Loop.Batches.Consume();
        foreach ((long first, int count) in drawn?.Samples ?? [])
        {
            Samples += count;
            for (long position = first; position < first + count; position++)
                Weights[FirstSample + run.Read(this, position, drawn!.Plan.Total)]++;
        }
    }

    /// <summary>Waits for a time, and for as long as the process is suspended. Returns false if it must end.</summary>
    private async ValueTask<bool> GoesOnAsync(TimeSpan time)
    {
        await run.Cluster.Events.Until(run.Cluster.Now + time);
        while (IsRunning && _host.IsFrozen)
            await run.Cluster.Events.Until(run.Cluster.Now + SimulatedRun.StepTime);
        return IsRunning && !IsLeaving;
    }
}
