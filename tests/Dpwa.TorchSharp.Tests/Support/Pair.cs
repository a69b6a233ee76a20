using Dpwa.Monitoring;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Support;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests.Support;

/// <summary>Two workers on one machine, with the default method and in virtual time. The first one starts the exchanges.</summary>
internal sealed class Pair : IDisposable
{
    private readonly VirtualCluster _cluster;
    private readonly RecordingLogs _logs = new();

    public Pair(nn.Module mine, nn.Module theirs, DpwaTorchOptions? torchOptions = null, DpwaTorchOptions? theirOptions = null)
    {
        // Tests fill models with any numbers, whenever they like.
        var options = new DpwaOptions { Workers = [new("w1", "pc", 1), new("w2", "pc", 2)], Policies = new() { OutlierFilter = false } };
        _cluster = new(options, seed: 1);
        Mine = new(mine, [], torchOptions, set => _cluster.Connect(0, set, options with { LoggerFactory = _logs }));
        Theirs = new(theirs, [], theirOptions ?? torchOptions, set => _cluster.Connect(1, set, options with { FetchProbability = 0 }));
    }

    public DpwaTorchAdapter Mine { get; }

    public DpwaTorchAdapter Theirs { get; }

    /// <summary>The first worker's warnings, except that the workers start from different weights, as they do in most tests.</summary>
    public IReadOnlyList<LogEntry> Log =>
    [
        .. _logs.Warnings.Where(line =>
            line.Event is not (nameof(LogMessages.DifferentInitialWeights) or nameof(LogMessages.InitialWeightsDiscarded))),
    ];

    /// <summary>Both models become the mean of both.</summary>
    public UpdateResult Average()
    {
        UpdateResult result = Step();
        Assert.Equal(UpdateOutcome.Averaged, result.Outcome);
        return result;
    }

    /// <summary>Both make a step that is long enough for an exchange: the second with a loss of 0.5, the first with 0.25.</summary>
    /// <param name="train">Trains both models.</param>
    public UpdateResult Step(Action? train = null)
    {
        Theirs.UpdateSend(0.5);
        Mine.UpdateSend(0.25);
        LetExchangeEnd();
        train?.Invoke();
        Theirs.UpdateWait(0.5);
        return Mine.UpdateWait(0.25);
    }

    public void LetExchangeEnd() => _cluster.Run(TimeSpan.FromSeconds(1));

    /// <summary>The first worker starts with the model of the second one, which has already trained.</summary>
    public void StartLate()
    {
        Theirs.UpdateSend(1);
        Theirs.UpdateWait(1);
        Assert.Equal("w2", Mine.Connection.Bootstrap().Peer);
    }

    /// <summary>Both models become the mean of both, in the final merge.</summary>
    public void Merge()
    {
        MergeResult? theirs = null;
        _cluster.Events.At(_cluster.Now, EventPhase.Network, () => theirs = Theirs.FinalMerge(1));
        Assert.Equal((1, 1), (Mine.FinalMerge(1).Merged, theirs?.Merged));
    }

    public void Dispose()
    {
        Mine.Dispose();
        Theirs.Dispose();
        _logs.Dispose();
    }
}
