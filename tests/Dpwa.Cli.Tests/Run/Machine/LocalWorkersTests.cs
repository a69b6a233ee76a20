using System.Net;
using Dpwa.Cli.Run.Machine;
using Dpwa.Cli.Tests.Support;
using Dpwa.Transport.Sockets;
using Microsoft.Extensions.Time.Testing;

namespace Dpwa.Cli.Tests.Run.Machine;

/// <summary>
/// Tests which workers <c>dpwa run</c> recognizes as its own, on a machine with the address 10.0.0.1, the name gpu1,
/// and Docker.
/// </summary>
public class LocalWorkersTests
{
    private readonly FakeTimeProvider _time = new();
    private readonly Lines<string> _messages = new();
    private readonly Machine _machine = new();

    [Theory]
    [InlineData("gpu1 gpu2", "gpu1")]
    [InlineData("localhost 10.0.0.1 10.0.0.2", "localhost 10.0.0.1")]
    [InlineData("gpu1 gpu2-with-docker", "gpu1")]
    [InlineData("172.17.0.1 172.17.0.1", "172.17.0.1 172.17.0.1")]
    [InlineData("172.17.0.1 localhost", "172.17.0.1 localhost")]
    public async Task Workers_belong_to_the_machine_that_alone_has_their_address(string hosts, string here)
    {
        WorkerLocations found = await FindAsync(hosts);

        Assert.Equal(here, string.Join(' ', found.Here.Select(worker => worker.Host)));
        Assert.Equal(hosts.Split(' ').Length, found.Here.Count + found.Elsewhere.Count);
        Assert.Empty(_messages.All);
    }

    [Theory]
    [InlineData("172.17.0.1 gpu1")]
    [InlineData("172.17.0.1 gpu2")]
    public async Task A_virtual_bridge_address_is_rejected_in_a_multi_machine_run(string hosts)
    {
        LaunchException refused = await Assert.ThrowsAsync<LaunchException>(() => FindAsync(hosts));

        Assert.StartsWith(
            "172.17.0.1 is the address of docker0, a virtual bridge. Other machines may have the same address and would also start w1.",
            refused.Message);
    }

    [Fact]
    public async Task An_unresolved_host_name_is_retried()
    {
        Task<WorkerLocations> finding = FindAsync("late gpu2");
        string line = await _messages.FirstAsync(_ => true);
        _machine.Names["late"] = "10.0.0.1";
        await PassAsync(finding);

        Assert.StartsWith("Cannot resolve the host late. Retrying for up to 60 s.", line);
        Assert.Equal("late", Assert.Single((await finding).Here).Host);
        Assert.Single(_messages.All);
    }

    [Fact]
    public async Task An_unresolvable_host_is_not_assumed_to_be_remote()
    {
        Task<WorkerLocations> finding = FindAsync("gpu1 never gpu2");
        await PassAsync(finding);
        WorkerLocations found = await finding;

        Assert.Equal(
            ("gpu1", "gpu2", "never"),
            (Assert.Single(found.Here).Host, Assert.Single(found.Elsewhere).Host, Assert.Single(found.Unknown).Host));
    }

    private async Task PassAsync(Task finding)
    {
        while (!finding.IsCompleted)
        {
            _time.Advance(TimeSpan.FromSeconds(1));
            await Task.Yield();
        }
    }

    private Task<WorkerLocations> FindAsync(string hosts) =>
        new LocalWorkers(_machine, _time, _messages.Add).FindAsync(
            [.. hosts.Split(' ').Select((host, i) => new WorkerAddress($"w{i + 1}", host, 24_000 + i))],
            TestContext.Current.CancellationToken);

    private sealed class Machine : IHostLookup
    {
        public System.Collections.Concurrent.ConcurrentDictionary<string, string> Names { get; } = new()
        {
            ["localhost"] = "127.0.0.1",
            ["gpu1"] = "10.0.0.1",
            ["gpu2"] = "10.0.0.2",
            // Some machines register all their addresses in DNS.
            ["gpu2-with-docker"] = "10.0.0.2 172.17.0.1",
        };

        public Task<IReadOnlyList<IPAddress>?> ResolveAsync(string host, CancellationToken ct) =>
            Task.FromResult<IReadOnlyList<IPAddress>?>(
                IPAddress.TryParse(host, out IPAddress? address) ? [address]
                : Names.TryGetValue(host, out string? known) ? [.. known.Split(' ').Select(IPAddress.Parse)]
                : []);

        public bool IsOwn(IPAddress address) => $"{address}" is "127.0.0.1" or "10.0.0.1" or "172.17.0.1";

        public string? VirtualBridgeOf(IPAddress address) => $"{address}" == "172.17.0.1" ? "docker0" : null;
    }
}
