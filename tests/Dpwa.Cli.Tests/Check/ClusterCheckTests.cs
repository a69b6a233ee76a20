using System.Net;
using System.Net.Sockets;
using Dpwa.Cli.Check;
using Dpwa.Transport.Sockets;
using Microsoft.Extensions.Time.Testing;

namespace Dpwa.Cli.Tests.Check;

/// <summary>Tests what a check says about machines and name servers that a test cannot have.</summary>
public sealed class ClusterCheckTests
{
    private static readonly WorkerAddress There = new("there", "far", 24_002);

    [Theory]
    [InlineData(
        ProbeOutcome.TimedOut, "::1",
        "The connection to [::1]:24002 timed out. Check that the machine is up and its firewall allows port 24002.")]
    [InlineData(ProbeOutcome.Unreachable, "::1", "Cannot reach ::1.")]
    [InlineData(ProbeOutcome.Running, "nowhere", "Unknown host 'nowhere'.")]
    [InlineData(ProbeOutcome.Running, "offline", "Cannot resolve the host 'offline': the DNS lookup failed.")]
    public async Task An_unreachable_machine_is_reported_with_advice(object found, string host, string advice)
    {
        WorkerReport report = Assert.Single(await CheckAsync((ProbeOutcome)found, "", There with { Host = host }));

        Assert.True(report.IsProblem);
        Assert.StartsWith(advice, Assert.Single(report.Advice));
    }

    [Fact]
    public async Task A_loopback_address_is_useless_to_workers_on_other_machines()
    {
        WorkerAddress here = There with { Name = "here", Host = "localhost" };

        Assert.Contains("is a loopback address", Assert.Single((await CheckAsync(ProbeOutcome.Running, "", here, There))[0].Advice));
        Assert.Empty((await CheckAsync(ProbeOutcome.Running, "", here))[0].Advice);
        // Debian maps the machine's own name to 127.0.1.1.
        Assert.Empty((await CheckAsync(ProbeOutcome.Running, "", here with { Host = "debian" }, There))[0].Advice);
    }

    [Fact]
    public async Task An_address_conflict_names_both_workers()
    {
        WorkerAddress here = There with { Name = "here", Host = "localhost" }, again = here with { Name = "again", Host = "::1" };

        IReadOnlyList<WorkerReport> reports = await CheckAsync(ProbeOutcome.Mismatch, "", here, again, here with { Port = 1 });

        Assert.Equal([CheckState.CannotListen, CheckState.CannotListen, CheckState.Mismatch], reports.Select(report => report.State));
        Assert.Contains("the same address and port as again.", Assert.Single(reports[0].Advice));
        Assert.Contains("the same address and port as here.", Assert.Single(reports[1].Advice));
    }

    [Theory]
    [InlineData("1220", "a", "b and c")]
    [InlineData("75", "b", "a")]
    public async Task A_model_that_differs_from_the_majority_or_the_first_is_reported(string models, string differs, string others)
    {
        IReadOnlyList<WorkerReport> reports = await CheckAsync(
            ProbeOutcome.Running, models, [.. "abcd".Take(models.Length).Select(name => There with { Name = $"{name}" })]);

        WorkerReport problem = Assert.Single(reports, report => report.IsProblem);
        Assert.Equal((differs, CheckState.OtherModel), (problem.Endpoint.Name, problem.State));
        Assert.Contains($"differs from that of {others},", Assert.Single(problem.Advice));
    }

    [Theory]
    [InlineData(SocketError.HostNotFound, true)]
    [InlineData(SocketError.NoData, true)]
    [InlineData(SocketError.TryAgain, false)]
    [InlineData(SocketError.Success, false)]
    public async Task An_unknown_host_is_distinguished_from_a_DNS_failure(SocketError error, bool isAnswer)
    {
        var time = new FakeTimeProvider();
        // SocketError.Success stands for a lookup that never completes.
        var hosts = new SystemHostLookup(TimeSpan.FromSeconds(2), time, (_, _) =>
            error is SocketError.Success
                ? new TaskCompletionSource<IPAddress[]>().Task
                : Task.FromException<IPAddress[]>(new SocketException((int)error)));

        Task<IReadOnlyList<IPAddress>?> asking = hosts.ResolveAsync("trainer1", TestContext.Current.CancellationToken);
        time.Advance(TimeSpan.FromSeconds(2));

        Assert.Equal(isAnswer, await asking is { Count: 0 });
        Assert.Equal(!isAnswer, await asking is null);
    }

    /// <param name="found">What each worker answers.</param>
    /// <param name="models">A digit for the model of each worker from a; 0 if it has none yet.</param>
    /// <param name="workers">The workers.</param>
    private static Task<IReadOnlyList<WorkerReport>> CheckAsync(ProbeOutcome found, string models, params WorkerAddress[] workers)
    {
        return new ClusterCheck(new Hosts(), Probe, new(new())).RunAsync(workers, TestContext.Current.CancellationToken);

        Task<ProbeResult> Probe(WorkerAddress worker, IPEndPoint at, CancellationToken ct) => Task.FromResult(new ProbeResult(
            found,
            models.Length == 0 ? null : (ulong)(models[worker.Name[0] - 'a'] - '0')));
    }

    private sealed class Hosts : IHostLookup
    {
        public Task<IReadOnlyList<IPAddress>?> ResolveAsync(string host, CancellationToken ct) =>
            Task.FromResult<IReadOnlyList<IPAddress>?>(
                host switch
                {
                    "localhost" => [IPAddress.IPv6Loopback, IPAddress.Loopback],
                    "debian" => [IPAddress.Parse("127.0.1.1")],
                    "::1" => [IPAddress.IPv6Loopback],
                    "offline" => null,
                    "far" => [IPAddress.Parse("192.0.2.7")],
                    _ => [],
                });

        public bool IsOwn(IPAddress address) => IPAddress.IsLoopback(address);

        public string? VirtualBridgeOf(IPAddress address) => null;
    }
}
