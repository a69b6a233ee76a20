using System.Net;
using System.Net.Sockets;
using Dpwa.Hosting;
using Dpwa.Monitoring;
using Dpwa.Tests.Support;
using Dpwa.Transport.Sockets;

namespace Dpwa.Tests.Hosting;

/// <summary>Tests which worker gives up when two with different keys meet.</summary>
public class KeyCheckTests
{
    private const string Here = "127.0.0.1";

    /// <summary>The same machine, but not according to the configuration.</summary>
    private const string There = "localhost";

    private readonly float[] _model = new float[100];

    [Fact]
    public async Task A_newcomer_with_another_key_fails_and_the_first_worker_goes_on()
    {
        using var logs = new RecordingLogs();
        await using DpwaConnection first = Start("w1", Identities.Key, logs);
        Step(first);
        await using DpwaConnection newcomer = Start("w2", Identities.OtherKey);
        Introduce(first, newcomer, Here);

        string message = Assert.Throws<DpwaConfigurationException>(() => Join(newcomer)).Message;
        Assert.Matches("cannot join the run: w1 .* has another key.*token", message);
        await logs.Logged(nameof(LogMessages.ClientRejected));
        Step(first);
    }

    [Fact]
    public async Task A_worker_that_joins_nobody_fails_at_a_later_step()
    {
        await using DpwaConnection first = Start("w1", Identities.Key);
        Step(first);
        await using DpwaConnection newcomer = Start("w2", Identities.OtherKey);
        Introduce(first, newcomer, Here);

        Assert.Contains("has another key", await RefusalOfLaterStepAsync(newcomer), StringComparison.Ordinal);
        Step(first);
    }

    [Fact]
    public async Task A_peer_that_was_too_slow_for_the_join_is_checked_at_the_first_step()
    {
        int port = FreePorts.FindRange(IPAddress.Loopback, 1);
        await using DpwaConnection newcomer = Start("w2", Identities.OtherKey, timeout: TimeSpan.FromSeconds(5));
        newcomer.AddPeer(new WorkerAddress("w1", Here, port));
        using (var silent = new TcpListener(IPAddress.Loopback, port))
        {
            silent.Start();
            Assert.False(newcomer.Bootstrap(_model, TimeSpan.FromSeconds(1), TestContext.Current.CancellationToken).HasModel);
        }

        await using DpwaConnection first = Start("w1", Identities.Key, port: port);
        Assert.Contains("has another key", await RefusalOfLaterStepAsync(newcomer), StringComparison.Ordinal);
    }

    [Fact]
    public async Task An_incoming_connection_does_not_end_a_worker_that_has_taken_no_step()
    {
        await using DpwaConnection first = Start("w1", Identities.Key);
        await using DpwaConnection newcomer = Start("w2", Identities.OtherKey);
        newcomer.AddPeer(AddressOf(first, Here));
        Assert.Throws<DpwaConfigurationException>(() => Join(newcomer));
        Assert.False(Join(first).HasModel);
        Step(first);
    }

    [Theory]
    [InlineData(Here, Here)]
    [InlineData(There, Here)]
    [InlineData(There, There)]
    public async Task A_worker_that_has_met_its_own_run_ignores_a_stranger(string hostOfPeer, string hostOfStranger)
    {
        await using DpwaConnection stranger = Start("w3", Identities.OtherKey);
        await using DpwaConnection peer = Start("w2", Identities.Key);
        await using DpwaConnection worker = Start("w1", Identities.Key);
        Introduce(worker, peer, hostOfPeer);
        worker.AddPeer(AddressOf(stranger, hostOfStranger));
        Assert.Null(Record.Exception(() => Join(worker)));
        Step(worker);
    }

    /// <summary>Workers that join nobody take steps at once, which must not excuse each other.</summary>
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Workers_of_one_machine_do_not_begin_a_run_of_their_own_next_to_another_machine(bool joins)
    {
        await using DpwaConnection otherMachine = Start("w3", Identities.OtherKey);
        await using DpwaConnection neighbor = Start("w2", Identities.Key);
        await using DpwaConnection worker = Start("w1", Identities.Key);
        Introduce(worker, neighbor, Here);
        worker.AddPeer(AddressOf(otherMachine, There));

        string refusal = joins
            ? Assert.Throws<DpwaConfigurationException>(() => Join(worker)).Message
            : await RefusalOfLaterStepAsync(neighbor, worker);

        Assert.Contains("has another key", refusal, StringComparison.Ordinal);
    }

    private static DpwaConnection Start(string name, string key, RecordingLogs? logs = null, int port = 0, TimeSpan? timeout = null)
    {
        var options = new DpwaOptions { Workers = [new WorkerAddress(name, Here, port)], Timeout = timeout ?? TimeSpan.FromSeconds(20) };
        options = options with { LoggerFactory = logs ?? new RecordingLogs() };
        return new DpwaConnection(new Worker(name, options, new SocketHost(options, Identities.OfUser(name, key))), parameters: null);
    }

    private static WorkerAddress AddressOf(DpwaConnection worker, string host) =>
        new(worker.Status.Name, host, Pair.PortOf(worker.ListenEndPoint));

    private static void Introduce(DpwaConnection one, DpwaConnection other, string host)
    {
        one.AddPeer(AddressOf(other, host));
        other.AddPeer(AddressOf(one, host));
    }

    private BootstrapResult Join(DpwaConnection worker) => worker.Bootstrap(_model, wait: null, TestContext.Current.CancellationToken);

    /// <summary>Lets the workers take steps until one of them is refused, and returns the message.</summary>
    private async Task<string> RefusalOfLaterStepAsync(params DpwaConnection[] workers)
    {
        Exception? error = null;
        await Eventually.Is(() => (error = Record.Exception(() => Array.ForEach(workers, Step))) is not null, "a worker fails");
        return Assert.IsType<DpwaConfigurationException>(error).Message;
    }

    private void Step(DpwaConnection worker)
    {
        worker.UpdateSend(_model, 1);
        worker.UpdateWait(_model, 1);
    }
}
