using System.Collections.Concurrent;
using System.Net;
using Microsoft.Extensions.Logging;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests;

/// <summary>
/// Two workers in one process. Only the first one requests models, so its model becomes the mean of both.
/// </summary>
internal sealed class Pair : IDisposable
{
    public Pair(
        nn.Module mine, nn.Module theirs, DpwaTorchOptions? torchOptions = null, double factor = 0.5, DpwaTorchOptions? theirOptions = null)
    {
        var options = new DpwaOptions
        {
            Method = "dpwa",
            Nodes = [new("w1", "127.0.0.1", 0), new("w2", "127.0.0.1", 0)],
            Timeout = TimeSpan.FromMinutes(1),
            ConstantValue = factor,
        };
        Mine = new(mine, "w1", options with { LoggerFactory = Log }, torchOptions);
        Theirs = new(theirs, "w2", options with { FetchProbability = 0 }, theirOptions ?? torchOptions);
        Mine.Connection.AddPeer(new("w2", "127.0.0.1", ((IPEndPoint)Theirs.Connection.ListenEndPoint).Port));
        Theirs.Connection.AddPeer(new("w1", "127.0.0.1", ((IPEndPoint)Mine.Connection.ListenEndPoint).Port));
    }

    /// <summary>The worker that requests models.</summary>
    public DpwaTorchAdapter Mine { get; }

    /// <summary>The worker that only answers.</summary>
    public DpwaTorchAdapter Theirs { get; }

    /// <summary>What the first worker has logged.</summary>
    public Lines Log { get; } = new();

    /// <summary>Averages the model of the second worker into that of the first one.</summary>
    public UpdateResult Average()
    {
        UpdateResult result = Exchange();
        Assert.Equal(UpdateOutcome.Averaged, result.Outcome);
        return result;
    }

    /// <summary>Both make a step, the second one with a loss of 0.5 and the first one with 0.25.</summary>
    public UpdateResult Exchange()
    {
        Theirs.UpdateSend(0.5);
        Mine.UpdateSend(0.25);
        UpdateResult result = Mine.UpdateWait(0.25);
        Assert.Equal(UpdateOutcome.Skipped, Theirs.UpdateWait(0.5).Outcome);
        return result;
    }

    /// <summary>The first worker starts with the model of the second one, which has already trained.</summary>
    public void StartLate()
    {
        Theirs.UpdateSend(1);
        Theirs.UpdateWait(1);
        Assert.Equal("w2", Mine.Bootstrap().Peer);
    }

    /// <summary>Both models become the mean of both.</summary>
    public void Merge()
    {
        var results = new MergeResult[2];
        Parallel.Invoke(() => results[0] = Mine.FinalMerge(1), () => results[1] = Theirs.FinalMerge(1));
        Assert.All(results, result => Assert.Equal(1, result.Merged));
    }

    public void Dispose()
    {
        Mine.Dispose();
        Theirs.Dispose();
    }
}

/// <summary>Keeps warnings.</summary>
internal sealed class Lines : ConcurrentQueue<string>, ILoggerFactory, ILogger
{
    public ILogger CreateLogger(string categoryName) => this;

    public void AddProvider(ILoggerProvider provider) => throw new NotSupportedException();

    public IDisposable? BeginScope<TState>(TState state)
        where TState : notnull => null;

    public bool IsEnabled(LogLevel logLevel) => logLevel >= LogLevel.Warning;

    public void Log<TState>(
        LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter) =>
        Enqueue(formatter(state, exception));

    public void Dispose()
    {
    }
}
