using Dpwa.Tests.Support;

namespace Dpwa.Tests.Transport.Sockets;

/// <summary>Tests workers that average over real connections.</summary>
public class AveragingTests
{
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Averaging_two_workers_conserves_the_sum_of_the_models(bool encrypts)
    {
        await using var first = new NetworkWorker("w1", encrypts, value: 1, new WorkerAddress("w2", "127.0.0.1", 1));
        await using var second = new NetworkWorker("w2", encrypts, value: 5, first.Node);
        await Eventually.Is(
            () =>
            {
                first.Step();
                second.Step();
                return first.Exchanges >= 50 && second.Exchanges >= 50;
            },
            "both exchange");
        await Eventually.Is(() => first.Exchanges == second.Exchanges && first.Value + second.Value == 6, "nothing is lost");
        Assert.Equal(3, first.Value, 0.001f);
    }

    /// <summary>Only the first worker is reachable, such as one with a public address.</summary>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_worker_without_inbound_connections_participates_fully(bool encrypts)
    {
        using var closed = new ClosedPort();
        await using var reachable = new NetworkWorker("w1", encrypts, value: 1, new WorkerAddress("w2", "127.0.0.1", closed.Number));
        await using var hidden = new NetworkWorker("w2", encrypts, value: 5, reachable.Node);
        reachable.Step();
        await Eventually.Is(() => Step(hidden) > 0, "it has connected");

        // From now on, only the other one asks.
        int before = hidden.Exchanges;
        await Eventually.Is(() => Step(reachable) > before + 20, "the other one asks it");
        await Eventually.Is(() => hidden.Value + reachable.Value == 6, "nothing is lost");

        static int Step(NetworkWorker worker)
        {
            worker.Step();
            return worker.Exchanges;
        }
    }
}
