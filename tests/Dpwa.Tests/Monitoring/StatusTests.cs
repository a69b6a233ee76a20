using System.Net;
using System.Text;
using Dpwa.Cli.Watch;
using Dpwa.Hosting;
using Dpwa.Monitoring;
using Dpwa.Tests.Faults.Hostile;
using Dpwa.Tests.Support;
using Dpwa.Transport;
using Dpwa.Transport.Sockets;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Monitoring;

/// <summary>Tests the status that a worker reports over its own protocol, and how other programs read it.</summary>
public class StatusTests
{
    [Fact]
    public async Task A_worker_reports_its_steps_and_each_exchange_once()
    {
        await using var mesh = Mesh.Published(2, i => [i, i, i]);
        float[] values = [0, 0, 0];
        using WorkerQuery query = Query(mesh.Workers[0]);
        WorkerStatus first = await Ask(query, withSketch: true);
        Assert.Equal(("w1", 1L, 1d), (first.Name, first.Step, first.Clock));
        ExchangeRecord alone = Assert.Single(first.Exchanges);
        Assert.Equal((1L, UpdateOutcome.NoPeer), (alone.Number, alone.Outcome));
        Assert.StartsWith("this worker has no peers", alone.Reason, StringComparison.Ordinal);

        mesh.Workers[0].AddSamples(32);
        Assert.Equal(UpdateOutcome.Averaged, mesh.Step(0, values, loss: 0.25).Outcome);
        WorkerStatus second = await Ask(query, withSketch: true);

        Assert.Equal((2L, 0.25, 32L, 1L, 0L), (second.Step, second.Loss, second.Samples, second.Averaged, second.Failed));
        ExchangeRecord averaged = Assert.Single(second.Exchanges);
        Assert.Equal(
            (2L, 2L, UpdateOutcome.Averaged, "w2", 0.5),
            (averaged.Number, averaged.Step, averaged.Outcome, averaged.Peer, averaged.Factor));
        Assert.Null(averaged.Reason);
        Assert.Equal("w2", Assert.Single(second.Peers).Name);
        Assert.Equal((2L, 3L), (second.PublishedStep, second.Elements));
        Assert.Empty((await Ask(query)).Exchanges);
        Assert.Equal(second.Incarnation, mesh.Workers[0].Status.Incarnation);
        await Eventually.NothingIsLeased(mesh.Workers);
    }

    [Fact]
    public void A_loss_is_reported_from_the_first_batch_on()
    {
        using var mesh = VirtualMesh.Start(1);
        DpwaConnection worker = mesh.Workers[0];
        Assert.Equal((WorkerPhase.Starting, null), (worker.Status.Phase, worker.Status.Loss));
        worker.UpdateSend([1], 0.881);
        Assert.Equal((WorkerPhase.Training, null), (worker.Status.Phase, worker.Status.Loss));
        worker.UpdateWait([1], 0.5);
        worker.UpdateSend([1], 0);
        Assert.Equal(0.5, worker.Status.Loss);
    }

    [Fact]
    public void A_worker_that_has_finished_says_that_it_waits_for_the_others()
    {
        using var mesh = VirtualMesh.Published([[0], [1]]);
        mesh.Cluster.After(TimeSpan.FromSeconds(5), () =>
        {
            Assert.Equal([WorkerPhase.Merging, WorkerPhase.Training], mesh.Workers.Select(worker => worker.Status.Phase));
            mesh.Workers[1].FinalMerge([1], 1);
        });

        mesh.Workers[0].FinalMerge([0], 1);

        Assert.All(mesh.Workers, worker => Assert.Equal(WorkerPhase.Merged, worker.Status.Phase));
    }

    [Fact]
    public async Task The_consensus_distance_is_that_of_the_workers_that_train()
    {
        await using var mesh = Mesh.Published(2, i => [i == 0 ? 1 : 4, 0, 0]);
        await using var fresh = Mesh.Start(1, Mesh.Options with { TimeProvider = new NoTimeoutTimeProvider() });
        using WorkerQuery one = Query(mesh.Workers[0]), two = Query(mesh.Workers[1]), three = Query(fresh.Workers[0]);
        WorkerStatus[] all = [await Ask(one, withSketch: true), await Ask(two, withSketch: true), await Ask(three, withSketch: true)];
        Assert.Equal(1.5, ConsensusDistance.Estimate(all)!.Value, 1e-6);
        Assert.Empty((await Ask(one)).Sketch);

        fresh.Workers[0].UpdateSend([1], 1);
        Assert.NotEmpty((await Ask(three, withSketch: true)).Sketch);
        fresh.Workers[0].UpdateWait([1], 1);
        fresh.Workers[0].FinalMerge([1], 1);
        Assert.Empty((await Ask(three, withSketch: true)).Sketch);
    }

    [Fact]
    public void The_evaluation_of_a_peer_is_bounded_and_printable()
    {
        using var mesh = VirtualMesh.Start(1);
        Dictionary<string, double?> metrics = new() { ["loss\e[2J"] = 1.5, [new string('x', 1000)] = null };
        foreach (int number in Enumerable.Range(0, 100))
            metrics[$"metric {number}"] = number;
        WorkerStatus sent = mesh.Workers[0].Status with { Evaluation = new Evaluation(Step: 40, metrics) };

        Evaluation received = WorkerStatus.TryDecode(sent.Encode())!.Evaluation!;

        Assert.Equal((40, Evaluation.MaxMetrics), (received.Step, received.Metrics.Count));
        Assert.Equal([new("loss [2J", 1.5), new(new string('x', Evaluation.MaxNameLength), null)], received.Metrics.Take(2));
        Assert.Null(WorkerStatus.TryDecode((sent with { Evaluation = new Evaluation(Step: -1, metrics) }).Encode()));
        Assert.Null(WorkerStatus.TryDecode((sent with { RunStep = new(Number: -1, Total: 0) }).Encode()));
    }

    [Fact]
    public void The_last_exchanges_are_kept()
    {
        using var mesh = VirtualMesh.Start(1);
        float[] values = [1];
        for (int step = 0; step < 600; step++)
        {
            mesh.Workers[0].UpdateSend(values, double.NaN);
            mesh.Workers[0].UpdateWait(values, double.NaN);
        }

        WorkerStatus status = mesh.Workers[0].Status;
        Assert.Equal((512, 89L, 600L), (status.Exchanges.Count, status.Exchanges[0].Number, status.Exchanges[^1].Number));
        Assert.Equal((0L, 600L, null), (status.Failed, status.Step, status.Loss));
    }

    [Fact]
    public async Task A_restarted_worker_is_queried_on_a_new_connection_and_counts_from_1()
    {
        var worker = new WorkerAddress("w1", "127.0.0.1", FreePorts.FindRange(IPAddress.Loopback, 1));
        var options = new DpwaOptions { Workers = [worker], TimeProvider = new NoTimeoutTimeProvider() };
        var first = new DpwaConnection("w1", options);
        using WorkerQuery query = Query(first);
        first.UpdateSend([1], 1);
        first.UpdateWait([1], 1);
        WorkerStatus before = await Ask(query);
        Assert.Single(before.Exchanges);
        await first.DisposeAsync();

        // The worker has said goodbye to this client too.
        for (int i = 0; i < 2; i++)
            Assert.Equal(FailureKind.Leaving, (await Assert.ThrowsAsync<TransportException>(() => Ask(query))).Failure.Kind);

        await using var second = new DpwaConnection("w1", options);
        Assert.True((await Ask(query)).Incarnation > before.Incarnation);
        second.UpdateSend([1], 1);
        second.UpdateWait([1], 1);
        Assert.Single((await Ask(query)).Exchanges);
    }

    [Theory]
    [InlineData("not json")]
    [InlineData("{}")]
    [InlineData("null")]
    public async Task A_non_status_response_is_rejected(string body)
    {
        await using var evil = new HostilePeer(async visit =>
        {
            while (true)
                await visit.Send(Frames.Reply(await visit.Request(), MessageType.Status, HostilePeer.Name), Encoding.UTF8.GetBytes(body));
        });
        using WorkerQuery query = Query(evil.Node, hasKey: false);
        TransportException e = await Assert.ThrowsAsync<TransportException>(() => Ask(query, withSketch: true));
        Assert.EndsWith("an invalid status", e.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Text_in_a_status_can_neither_control_a_terminal_nor_be_missing()
    {
        WorkerStatus status = Read("""
            "name":null,"version":"1\u001b[2J","outcomes":null,"sketch":null,"decisions":{"method":"x\u001b[2J"},
            "peers":[null,{"lastError":"a\nb"}],"exchanges":[{"peer":"\u202ew2","reason":"\u0007"}]
            """)!;
        Assert.Equal(("", "1 [2J", 0, 0), (status.Name, status.Version, status.Outcomes.Count, status.Sketch.Count));
        Assert.Equal(("", "", "a b"), (status.Peers[0].Name, status.Peers[0].Endpoint, status.Peers[0].LastError));
        Assert.Equal((" w2", " "), (status.Exchanges[0].Peer, status.Exchanges[0].Reason));
        Assert.Equal("x [2J", status.Decisions.Method);
        Assert.Empty(Read("""
            "name":"w1","version":"1","peers":null,"exchanges":null
            """)!.Peers);
    }

    /// <summary>
    /// These numbers are summed, plotted and stored, so a status with an impossible value is rejected.
    /// </summary>
    [Fact]
    public void A_status_with_an_impossible_number_is_rejected()
    {
        string[] members = """
            "clock":1e999 "clock":-1e999 "loss":1e999 "bytesSent":-1 "blockedSeconds":1e999 "blockedSeconds":-1 "step":-1
            "step":9007199254740993 "samples":-1 "elements":-1 "snapshotBytes":-1 "publishedStep":-1 "outcomes":[1,-1] "sketch":[1e99]
            "peers":[{"score":1e999}] "peers":[{"throughput":1e999}] "peers":[{"bytesReceived":-1}] "peers":[{"bytesSent":9007199254740993}]
            "peers":[{"bytesSent":9007199254740992},{"bytesSent":9007199254740992}] "peers":[{"failuresInARow":-1}]
            "exchanges":[{"bytes":-1}] "exchanges":[{"factor":1e999}] "exchanges":[{"waited":1e999}]
            """.Split((char[]?)null, StringSplitOptions.RemoveEmptyEntries);
        Assert.All(members, member => Assert.Null(Read(Named + member)));
    }

    [Theory]
    [InlineData("exchanges", "{}", 512)]
    [InlineData("sketch", "1", 1024)]
    [InlineData("outcomes", "1", 64)]
    [InlineData("peers", "{}", WorkerStatus.MaxPeers)]
    public void A_status_with_a_list_that_is_too_long_is_rejected(string name, string item, int most)
    {
        Assert.NotNull(Read(List(most)));
        Assert.Null(Read(List(most + 1)));

        string List(int count) => $"{Named}\"{name}\":[{string.Join(',', Enumerable.Repeat(item, count))}]";
    }

    [Fact]
    public void Unknown_fields_in_a_newer_versions_status_are_ignored()
    {
        WorkerStatus status = Read(Named + """
            "step":7,"mood":{"good":true},"peers":[{"name":"w2","state":"Dreaming","lastFailure":"Bored","tail":[1]}],
            "exchanges":[{"number":1,"outcome":"Dreamt"}]
            """)!;
        Assert.Equal((7L, PeerState.Available, FailureKind.Protocol), (status.Step, status.Peers[0].State, status.Peers[0].LastFailure));
        Assert.Equal((1L, UpdateOutcome.Skipped), (status.Exchanges[0].Number, status.Exchanges[0].Outcome));
    }

    private const string Named = "\"name\":\"w1\",\"version\":\"1\",";

    private static WorkerStatus? Read(string members) => WorkerStatus.TryDecode(Encoding.UTF8.GetBytes(
        $$"""{"incarnation":1,"process":1,"started":"2026-01-01T00:00:00Z","now":"2026-01-01T00:00:00Z",{{members}}}"""));

    private static Task<WorkerStatus> Ask(WorkerQuery query, bool withSketch = false) =>
        query.AskAsync(withSketch, TestContext.Current.CancellationToken);

    private static WorkerQuery Query(DpwaConnection worker) =>
        Query(new WorkerAddress(worker.Status.Name, "127.0.0.1", Pair.PortOf(worker.ListenEndPoint)));

    private static WorkerQuery Query(WorkerAddress worker, bool hasKey = true)
    {
        DpwaOptions options = Mesh.Options with { Workers = [worker], TrustedNetwork = !hasKey };
        return new(new SocketHost(options, WorkerAddress.Operator), WorkerAddress.Operator, worker, options);
    }
}
