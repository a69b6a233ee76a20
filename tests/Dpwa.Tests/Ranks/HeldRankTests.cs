using Dpwa.Tests.Support;

namespace Dpwa.Tests.Ranks;

/// <summary>Tests a worker whose process holds its rank itself.</summary>
public sealed class HeldRankTests
{
    [Fact]
    public void A_worker_without_a_launcher_ends_at_its_next_step_when_all_machines_are_stopped()
    {
        using var fleet = new RelayedFleet(workers: 2);
        var order = new TaskCompletionSource<string>();
        var rank = new HeldRank { Lost = new TaskCompletionSource().Task, Stopped = order.Task, Report = static _ => { } };
        PollingWorker worker = fleet.Start(0, options => options with { HeldRank = rank });
        fleet.RunUntil(() => fleet.Saved.Run > 0);

        order.SetResult("anna@laptop");
        fleet.RunUntil(() => worker.HasEnded);

        Assert.Contains("anna@laptop", worker.Error);
        Assert.False(fleet.Saved.IsFinal);
    }
}
