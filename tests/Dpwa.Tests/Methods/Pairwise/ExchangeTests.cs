using Dpwa.Tests.Support;

namespace Dpwa.Tests.Methods.Pairwise;

/// <summary>
/// Tests how the pairwise methods deal with peers that are down, late or frozen. Most of these cases are bugs of the Python library dpwa.
/// </summary>
public class ExchangeTests
{
    private static readonly TimeSpan LongestBackOff = TimeSpan.FromSeconds(40);

    private readonly float[][] _models = [[0], [1], [2]];

    [Theory]
    [ClassData<EveryMethod>]
    public void Alone_a_worker_trains_as_if_there_were_no_cluster(string method)
    {
        using var mesh = VirtualMesh.Start(1, EveryMethod.Options(method));
        float[] model = [7];
        UpdateResult result = mesh.Step(0, model);
        Assert.Equal((UpdateOutcome.NoPeer, null, 7), (result.Outcome, result.Peer, model[0]));
    }

    /// <summary>The Python library skipped averaging if one of three workers was down.</summary>
    [Theory]
    [ClassData<PairwiseMethods>]
    public void With_three_workers_and_one_down_every_step_still_exchanges(string method)
    {
        using var mesh = VirtualMesh.Published(_models, Options(method));
        mesh.Cluster.Kill(1);
        for (int step = 0; step < 10; step++)
        {
            mesh.Step(2, _models[2]);
            Assert.Equal(["w3"], Partners(mesh, 0));
        }

        Assert.Equal(FailureKind.Unreachable, Peer(mesh, "w2").LastFailure);
        mesh.AssertNothingIsLeased();
    }

    /// <summary>The Python library never averaged with a worker that started late.</summary>
    [Theory]
    [ClassData<PairwiseMethods>]
    public void A_late_worker_is_contacted_right_after_its_first_request(string method)
    {
        using var mesh = new VirtualMesh(2, Options(method));
        mesh.Connect(0);
        for (int step = 0; step < 300; step++)
            Assert.Equal(UpdateOutcome.NoPeer, mesh.Step(0, _models[0]).Outcome);

        mesh.Connect(1);

        Assert.Equal(["w1"], Partners(mesh, 1));
        Assert.Equal(["w2"], Partners(mesh, 0));
    }

    /// <summary>The Python library removed a peer for good after a restart or a single connect timeout.</summary>
    [Theory]
    [ClassData<PairwiseMethods>]
    public void A_peer_that_was_killed_and_restarted_is_contacted_again_even_if_it_only_listens(string method)
    {
        using var mesh = VirtualMesh.Published(_models[..2], Options(method));
        Assert.Equal(["w2"], Partners(mesh, 0));
        mesh.Cluster.Kill(1);
        for (int step = 0; step < 5; step++)
        {
            Assert.Equal(UpdateOutcome.Unreachable, mesh.Step(0, _models[0]).Outcome);
            mesh.Cluster.Run(LongestBackOff);
        }

        mesh.Connect(1, options: mesh.Options with { FetchProbability = 0 });
        mesh.Step(1, _models[1]);

        Assert.Equal(["w2"], Partners(mesh, 0));
        Assert.Null(Peer(mesh, "w2").LastError);
        mesh.AssertNothingIsLeased();
    }

    [Theory]
    [ClassData<PairwiseMethods>]
    public void A_peer_that_shut_down_is_not_contacted(string method)
    {
        using var mesh = VirtualMesh.Published(_models, Options(method));
        Assert.Equal(["w2"], Partners(mesh, 0));
        mesh.Workers[1].Dispose();
        for (int step = 0; step < 5; step++)
        {
            mesh.Step(2, _models[2]);
            Assert.Equal(["w3"], Partners(mesh, 0));
        }

        Assert.Equal((PeerState.Left, 0), (Peer(mesh, "w2").State, Peer(mesh, "w2").FailuresInARow));
    }

    /// <summary>In the Python library, a suspended peer (SIGSTOP) blocked <c>UpdateWait</c> beyond every timeout.</summary>
    [Theory]
    [ClassData<PairwiseMethods>]
    public void A_frozen_peer_times_out_and_another_is_tried_within_the_same_exchange(string method)
    {
        using var mesh = VirtualMesh.Published(_models, Options(method));
        mesh.Cluster.Freeze(1, true);

        Assert.Equal(["w3"], Partners(mesh, 0));

        Assert.Equal((1, PeerState.BackingOff), (Peer(mesh, "w2").Failures, Peer(mesh, "w2").State));
        mesh.Cluster.Freeze(1, false);
        mesh.AssertNothingIsLeased();
    }

    /// <summary>The Python library never selected a peer again after ten timeouts while others were healthy.</summary>
    [Theory]
    [ClassData<PairwiseMethods>]
    public void A_peer_that_timed_out_many_times_is_contacted_as_often_as_others_after_it_recovers(string method)
    {
        using var mesh = VirtualMesh.Published(_models, Options(method) with { Rule = null });
        mesh.Cluster.Freeze(1, true);
        while (Peer(mesh, "w2").Failures < 10)
        {
            mesh.Step(2, _models[2]);
            Partners(mesh, 0);
            mesh.Cluster.Run(LongestBackOff);
        }

        mesh.Cluster.Freeze(1, false);
        mesh.Cluster.Run(TimeSpan.FromMinutes(1));
        int asked = 0;
        for (int step = 0; step < 60; step++)
        {
            mesh.Step(1, _models[1]);
            mesh.Step(2, _models[2]);
            asked += Partners(mesh, 0).Count(peer => peer == "w2");
        }

        // Nearly half of the steps.
        Assert.InRange(asked, 15, 45);
    }

    /// <summary>The Python library polled a peer without a snapshot in a busy loop (10,000 requests/s, all cores).</summary>
    [Theory]
    [ClassData<PairwiseMethods>]
    public void A_peer_that_has_published_nothing_is_not_polled_in_a_busy_loop(string method)
    {
        using var mesh = VirtualMesh.Start(2, Options(method));
        while (mesh.Cluster.Now < TimeSpan.FromSeconds(1))
        {
            mesh.Workers[0].UpdateSend(_models[0], 1);
            mesh.Cluster.Run(TimeSpan.FromMilliseconds(5));
            Assert.Equal(UpdateOutcome.NoPeer, mesh.Workers[0].UpdateWait(_models[0], 1).Outcome);
        }

        // It pauses for 0.1 s, give or take a quarter, after each answer.
        Assert.Equal(0, Peer(mesh, "w2").Failures);
        Assert.InRange(Peer(mesh, "w2").FailuresInARow, 8, 14);
        Assert.Contains("not shared any parameters", Peer(mesh, "w2").LastError, StringComparison.Ordinal);

        mesh.Step(1, _models[1]);
        Assert.Equal(["w2"], Partners(mesh, 0));
    }

    [Theory]
    [ClassData<PairwiseMethods>]
    public void When_every_peer_is_frozen_the_exchange_ends_at_its_deadline_and_the_model_stays(string method)
    {
        TimeSpan timeout = TimeSpan.FromMilliseconds(250), deadline = TimeSpan.FromMilliseconds(400);
        float[][] models = [[7], [1], [2], [3]];
        using var mesh = VirtualMesh.Published(models, Options(method) with { Timeout = timeout, ExchangeDeadline = deadline });
        for (int peer = 1; peer < models.Length; peer++)
            mesh.Cluster.Freeze(peer, true);

        mesh.Workers[0].UpdateSend(models[0], 1);
        mesh.RunUntil(() => Inside.IsIdle(mesh.Workers[0]));
        UpdateResult result = mesh.Workers[0].UpdateWait(models[0], 1);

        Assert.Equal((UpdateOutcome.TimedOut, 7), (result.Outcome, models[0][0]));
        Assert.NotNull(result.Reason);
        Assert.Equal([1, 1, 0], mesh.Workers[0].Peers.Select(peer => peer.Failures));
    }

    [Theory]
    [InlineData("ad-psgd")]
    [InlineData("dpwa")]
    [InlineData("gosgd")]
    public void All_workers_reach_consensus(string method)
    {
        float[][] models = [[0], [1], [2], [3], [4]];
        using var mesh = VirtualMesh.Published(models, EveryMethod.Options(method));
        for (int step = 0; step < 40; step++)
            Assert.DoesNotContain(mesh.Step(models), result => result.HasFailed);

        // A pull does not conserve the sum.
        Assert.InRange(models[0][0], 0, 4);
        Assert.All(models, model => Assert.Equal(method == "dpwa" ? models[0][0] : 2, model[0], 1e-3f));
        mesh.AssertNothingIsLeased();
    }

    /// <summary>A worker asks its peers in the order of their names, and averages with them however few steps they have taken.</summary>
    private static DpwaOptions Options(string method) =>
        EveryMethod.Options(method) with { Rule = new InOrderRule(), Bootstrap = BootstrapSource.None };

    private static PeerStatus Peer(VirtualMesh mesh, string name) => mesh.Workers[0].Peers.Single(peer => peer.Name == name);

    /// <summary>Runs a step until its exchange has ended, and returns the peers with which parameters have moved.</summary>
    private string[] Partners(VirtualMesh mesh, int index)
    {
        DpwaConnection worker = mesh.Workers[index];
        long[] before = [.. worker.Peers.Select(Bytes)];
        worker.UpdateSend(_models[index], 1);
        mesh.RunUntil(() => Inside.IsIdle(worker));
        mesh.Cluster.Run(VirtualMesh.Batch);
        worker.UpdateWait(_models[index], 1);
        return [.. worker.Peers.Where((peer, i) => Bytes(peer) > before[i]).Select(peer => peer.Name)];

        static long Bytes(PeerStatus peer) => peer.BytesSent + peer.BytesReceived;
    }
}
