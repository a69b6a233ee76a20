using System.Text.Json;

namespace Dpwa.Long.Tests.Network;

/// <summary>
/// Tests what <c>dpwa check</c> reports about firewalls between two workers: w1 and w3 reject each other's connections, and all others
/// work. If only one of them did, the two would use the connection that it opens.
/// </summary>
public class FirewallTests
{
    [Theory]
    [InlineData(true, "connectTimedOut", "did not accept a connection within")]
    [InlineData(false, "unreachable", "connection refused")]
    public async Task Check_finds_two_workers_that_cannot_reach_each_other_whether_firewalls_drop_or_refuse(
        bool drops, string kind, string error)
    {
        await using Machines machines = await Machines.CreateAsync(3);
        await using var cluster = new Cluster(3, timeoutMilliseconds: 500, settings: "", machines, ["mix", "4096"]);
        await machines.ProtectAsync("w3", cluster.PortOf("w3"), from: "w1", drops);
        await machines.ProtectAsync("w1", cluster.PortOf("w1"), from: "w3", drops);
        cluster.Start();
        await Task.WhenAll(cluster.AverageAsync("w1", "w2"), cluster.AverageAsync("w2", "w3"));

        // No event tells that both have failed three times, so repeat the check until it reports that.
        (int exitCode, JsonElement report) = await cluster.CheckAsync(at: "w2");
        while (FailuresInARow(report, "w1", "w3") < 3 || FailuresInARow(report, "w3", "w1") < 3)
            (exitCode, report) = await cluster.CheckAsync(at: "w2");

        Assert.Equal((1, false), (exitCode, report.GetProperty("ok").GetBoolean()));
        Assert.All(report.GetProperty("workers").EnumerateArray(), node => Assert.Equal("running", node.GetProperty("state").GetString()));
        foreach ((string from, string to) in new[] { ("w1", "w3"), ("w3", "w1") })
        {
            Assert.Equal(kind, Link(report, from, to).GetProperty("failureKind").GetString());
            JsonElement problem = Assert.Single(report.GetProperty("findings").EnumerateArray(), finding =>
                finding.GetProperty("isProblem").GetBoolean() && finding.GetProperty("worker").GetString() == to);
            Assert.Equal("link", problem.GetProperty("kind").GetString());
            Assert.Matches(
                $@"^This worker is running, but {from} failed to exchange with it [\d,]+ times in a row: {to} at .* {error}.*\. "
                    + "Check the route and the firewalls between the two machines, "
                    + "and that the address resolves to the same machine on both\\.$",
                problem.GetProperty("text").GetString());
        }
    }

    private static long FailuresInARow(JsonElement report, string from, string to) =>
        Link(report, from, to) is { ValueKind: JsonValueKind.Object } link ? link.GetProperty("failuresInARow").GetInt64() : -1;

    private static JsonElement Link(JsonElement report, string from, string to) =>
        report
            .GetProperty("links")
            .EnumerateArray()
            .FirstOrDefault(link => link.GetProperty("from").GetString() == from && link.GetProperty("to").GetString() == to);
}
