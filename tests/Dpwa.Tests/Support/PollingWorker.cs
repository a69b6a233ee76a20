using System.Runtime.InteropServices;
using Dpwa.Progress;
using Dpwa.Simulation.Machines;

namespace Dpwa.Tests.Support;

/// <summary>A process that trains and merges. It polls the calls that block, as Python does.</summary>
internal sealed class PollingWorker : IParameterSet
{
    public static readonly TimeSpan StepTime = TimeSpan.FromMilliseconds(100);

    private readonly VirtualCluster _cluster;
    private readonly VirtualHost _host;

    public PollingWorker(VirtualCluster cluster, int rank, int length, int steps, DpwaOptions options)
    {
        (_cluster, Rank, Weights, Layout) = (cluster, rank, new float[length], ParameterLayout.Flat(length));
        (Dpwa, _host) = (cluster.Connect(rank, this, options), cluster.Host(rank)!);
        Train = weights => weights[rank]++;
        cluster.Events.Watch(RunAsync(steps));
    }

    public int Rank { get; }

    public string Name => $"w{Rank + 1}";

    public float[] Weights { get; }

    public ParameterLayout Layout { get; }

    public DpwaConnection Dpwa { get; }

    /// <summary>Changes the weights in a step.</summary>
    public Action<float[]> Train { get; set; }

    /// <summary>The loss that each step reports.</summary>
    public double Loss { get; set; } = 1;

    /// <summary>Whether the program takes no steps for now, as in an evaluation.</summary>
    public bool IsPaused { get; set; }

    /// <summary>Whether the program waits before its join, as while it loads its data.</summary>
    public bool IsLoading { get; set; }

    /// <summary>Whether the program waits between its join and its loop, as in a slow start hook.</summary>
    public bool IsPreparing { get; set; }

    /// <summary>Whether the program leaves its loop, and whether it must also shut down.</summary>
    public (bool Breaks, bool IsPreempted) Exit { get; set; }

    /// <summary>The weights before the first step.</summary>
    public float[]? FirstWeights { get; private set; }

    public BootstrapResult? Joined { get; private set; }

    public int StepsTaken { get; private set; }

    public bool HasTrained { get; private set; }

    public MergeResult? Result { get; private set; }

    public string? Error { get; private set; }

    public bool HasEnded => _host.IsDown || Result is not null || Error is not null;

    public Span<byte> Segment(int index) => MemoryMarshal.AsBytes(Weights.AsSpan());

    private async ValueTask RunAsync(int steps)
    {
        Dpwa.Worker.BeginPlan(new(DataKind.Counted, LengthUnit.Steps, steps, Samples: 0, Batch: 1));
        try
        {
            while (await PauseAsync(TimeSpan.FromTicks(1)) && Dpwa.Worker.NeedsModel
                && (IsLoading || (Joined = Dpwa.Worker.Join(timeout: null, TimeSpan.Zero, isOptional: true)) is null))
                await PauseAsync(StepTime);
            while (IsPreparing && !_host.IsDown)
                await PauseAsync(StepTime);
            while (await PauseAsync(TimeSpan.FromTicks(1)) && !Exit.Breaks
                && Dpwa.Worker.Continues(TimeSpan.Zero) is not false and var continues)
                await (continues is null || IsPaused ? PauseAsync(StepTime) : StepAsync());
            HasTrained = true;
            while (await PauseAsync(StepTime) && (Result = Dpwa.Worker.Merge(timeout: null, TimeSpan.Zero, Exit.IsPreempted)) is null)
            {
            }
        }
        catch (DpwaException e) when (e is DpwaCutOffException or DpwaConfigurationException or DpwaJoinException)
        {
            Error = e.Message;
        }
    }

    private async Task StepAsync()
    {
        Dpwa.Worker.Batches.Draw(1);
        Dpwa.Worker.Batches.Consume();
        Dpwa.UpdateSend(Loss);
        FirstWeights ??= [.. Weights];
        Train(Weights);
        StepsTaken++;
        while (await PauseAsync(StepTime) && Dpwa.Worker.EndStep(Loss, TimeSpan.Zero) is null)
        {
        }
    }

    private async Task<bool> PauseAsync(TimeSpan time)
    {
        await _cluster.Events.Until(_cluster.Now + time);
        return !_host.IsDown;
    }
}
