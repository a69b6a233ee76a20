using Dpwa.Simulation.Machines;
using Dpwa.Simulation.Network;
using Dpwa.Tests.Support;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Transport.Rpc;

/// <summary>
/// Tests which connections are closed at the limit. A stranger never closes that of a cluster member.
/// </summary>
public class AdmissionTests
{
    private const int Most = 4;

    /// <summary>The time of an answer.</summary>
    private static readonly TimeSpan Moment = TimeSpan.FromMicroseconds(1);

    private readonly VirtualCluster _cluster;
    private readonly List<Client> _closed = [];

    public AdmissionTests()
    {
        var options = new DpwaOptions
        {
            Workers = [.. Enumerable.Range(0, 10).Select(i => new WorkerAddress($"w{i}", "h", 1 + i))],
            MaxConnections = Most,
            Timeout = TimeSpan.FromSeconds(90),
        };
        _cluster = new VirtualCluster(
            options, ParameterLayout.Flat(1), seed: 1, new() { Latency = 0 });
    }

    [Fact]
    public void An_unidentified_client_can_be_evicted_after_its_grace_period()
    {
        Client[] first = [.. Enumerable.Range(0, Most).Select(i => Connect(i)!)];
        Assert.Null(Connect(99));
        Assert.Empty(_closed);
        Assert.NotNull(Connect(100));
        Assert.Equal([first[0]], _closed);

        // The next one connected a millisecond later, so it may still stay.
        Assert.Null(Connect(100));
        Assert.NotNull(Connect(101));
        Assert.Equal(first[..2], _closed);
    }

    /// <summary>A thousand connections a second, for ten seconds in which the members are silent.</summary>
    [Fact]
    public void A_flood_of_unknown_clients_evicts_no_peer()
    {
        Client[] members = [.. Enumerable.Range(1, Most).Select(i => Member($"w{i}", i))];
        int taken = 0;
        for (int ms = 10; ms < 10_000; ms++)
            taken += Connect(ms) is not null ? 1 : 0;
        Assert.Equal(taken - Most, _closed.Count);
        Assert.InRange(taken, 2 * Most, Most * 100);
        Assert.DoesNotContain(_closed, members.Contains);
        Assert.All(members, (link, i) => Assert.True(IsAnswered(link, $"w{i + 1}", 10_000)));
    }

    [Fact]
    public void A_peer_that_connects_during_a_flood_is_served()
    {
        for (int ms = 0; ms < 1000; ms++)
            Connect(ms);
        Client link = Connect(2000)!;
        Assert.True(IsAnswered(link, "w1", 2001));
        _closed.Clear();
        for (int ms = 2001; ms < 3000; ms++)
            Connect(ms);
        Assert.DoesNotContain(link, _closed);
    }

    [Fact]
    public void A_new_peer_evicts_the_longest_idle_connection()
    {
        Client[] members = [.. Enumerable.Range(1, Most).Select(i => Member($"w{i}", i))];
        Assert.True(IsAnswered(members[0], "w1", 50));
        Client next = Connect(60)!;
        Assert.Empty(_closed);
        Assert.True(IsAnswered(next, "w9", 61));
        Assert.Equal([members[1]], _closed);
    }

    [Fact]
    public void Peers_evict_unknown_clients_but_not_the_reverse()
    {
        Client[] members = [.. Enumerable.Range(1, Most - 1).Select(i => Member($"w{i}", i))];
        Client one = Member("somebody", 10);
        Client another = Connect(20)!;
        Assert.True(IsAnswered(another, "somebody else", 21));
        Assert.Equal([one], _closed);
        Assert.True(IsAnswered(Connect(30)!, "w8", 31));
        Assert.Equal([one, another], _closed);
        Client late = Connect(40)!;
        Assert.False(IsAnswered(late, "somebody", 41));
        Assert.Equal([one, another, late], _closed);
        Assert.DoesNotContain(_closed, members.Contains);
    }

    /// <summary>Opens a connection. Returns null if the worker closes it at once.</summary>
    private Client? Connect(int ms)
    {
        RunUntil(ms);
        VirtualHost from = _cluster[9].Host, to = _cluster[0].Host;
        (VirtualDuplex mine, VirtualDuplex theirs) = VirtualDuplex.Pair(from, to);
        var client = new Client(mine, _closed);
        _cluster.Events.Enter();
        to.Run(() => to.Accept!(theirs));
        from.Run(client.ListenAsync);
        _cluster.Run(Moment);
        return _closed.Remove(client) ? null : client;
    }

    private Client Member(string name, int ms)
    {
        Client client = Connect(ms)!;
        Assert.True(IsAnswered(client, name, ms));
        return client;
    }

    /// <summary>Sends a ping. Returns true if the worker answers; otherwise, false.</summary>
    private bool IsAnswered(Client client, string name, int ms)
    {
        RunUntil(ms);
        int before = client.Received;
        client.Connection.Post(Frames.Of(Frames.Request(MessageType.Ping, name)));
        _cluster.Run(Moment);
        return client.Received > before;
    }

    private void RunUntil(int ms)
    {
        if (TimeSpan.FromMilliseconds(ms) > _cluster.Now)
            _cluster.Run(TimeSpan.FromMilliseconds(ms) - _cluster.Now);
    }

    private sealed class Client(IDuplex connection, List<Client> closed)
    {
        public IDuplex Connection => connection;

        public int Received { get; private set; }

        public async ValueTask ListenAsync()
        {
            byte[] bytes = new byte[1024];
            while (await connection.MoveAsync(default, bytes) is { Received: > 0 } moved)
                Received += moved.Received;
            closed.Add(this);
        }
    }
}
