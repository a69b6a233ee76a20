using Dpwa.Cli.Check;
using Dpwa.Cli.Tests.Docs;
using Dpwa.Cli.Tests.Watch;
using Dpwa.Cli.Watch;
using Dpwa.Tests.Shared;
using Microsoft.Extensions.Time.Testing;

namespace Dpwa.Cli.Tests.Check;

/// <summary>Four workers exchange well. Each test changes what some of them report, and reads what a check says of it.</summary>
public sealed class DiagnosisTests
{
    private static readonly string[] Names = ["w1", "w2", "w3", "w4"];
    private static readonly FakeTimeProvider Time = new();

    private readonly Dictionary<string, WorkerView> _workers = [];
    private readonly Dictionary<string, WorkerReport> _reports = [];

    public DiagnosisTests()
    {
        foreach (string name in Names)
        {
            var worker = new WorkerAddress(name, $"host-{name}", 45_000);
            _reports[name] = new(worker, CheckState.Running, [], IsLocal: false, []) { Fingerprint = 7 };
            _workers[name] = new(worker, WatchState.Running, Time.GetUtcNow())
            {
                Status = FakeWorker.Fresh(name, Time) with { SnapshotBytes = 10_000_000 },
            };
            foreach (string to in Names.Where(to => to != name)) See(name, to, peer => peer);
        }
    }

    [Fact]
    public void A_healthy_cluster_has_no_findings()
    {
        Check();
        Assert.Equal(12, Links.Of(View()).Count);
    }

    [Fact]
    public void Duplicate_names_and_a_different_version_are_reported_once()
    {
        Change("w1", status => status with { DuplicateNames = ["w2"] });
        Change("w2", status => status with { DuplicateNames = ["w2"], Version = "2.0.0" });

        Check(
            ("w2", true, "Two processes are running as w2. Stop one of them, or give it a different name with DPWA_NAME."),
            ("w2", false, "This worker runs Dpwa 2.0.0, but w1, w3 and w4 run 1.0.0. Install the same version on all machines."));
    }

    [Theory]
    [InlineData(
        "w1, w2 and w4",
        "No other worker can reach it. Check that host-w3 is a valid address on their network, and that its firewall allows port 45000.")]
    [InlineData("w1", "The opposite direction works. Check that the firewall on w3's machine allows port 45000.")]
    public void One_way_reachability_is_diagnosed_as_a_firewall(string askers, string advice)
    {
        // The other workers see w3 as available, because it can connect to them. That none of them can connect to it
        // matters more.
        foreach (string asker in askers.Replace(" and", ",").Split(", "))
            Fail(asker, "w3", FailureKind.ConnectTimedOut, PeerState.Available);

        Check(("w3", true, Failed(askers, 3, advice)));
    }

    [Fact]
    public void A_link_that_fails_in_both_directions_suggests_checking_the_route()
    {
        Fail("w1", "w2", FailureKind.ConnectTimedOut);
        Fail("w2", "w1", FailureKind.Unreachable);

        const string advice =
            "Check the route and the firewalls between the two machines, and that the address resolves to the same machine on both.";
        Check(("w1", true, Failed("w2", 3, advice)), ("w2", true, Failed("w1", 3, advice)));
    }

    [Fact]
    public void Each_kind_of_failure_has_its_own_advice()
    {
        Fail("w1", "w3", FailureKind.OtherModel);
        Fail("w2", "w3", FailureKind.ConnectTimedOut);
        Fail("w4", "w3", FailureKind.TimedOut);

        Check(
            ("w3", true, Failed("w1", 3,
                "Use the same model, moving averages, include and exclude patterns, and method in every worker.")),
            ("w3", true, Failed("w2", 3, "The opposite direction works.")),
            ("w3", true, Failed("w4", 3, "It does respond to this machine, so it may hang intermittently")));
    }

    [Fact]
    public void Only_persistent_failures_are_reported_and_a_busy_peer_is_not()
    {
        Fail("w1", "w2", FailureKind.Closed, times: 100);
        Fail("w3", "w2", FailureKind.Closed, times: 2);
        Fail("w1", "w4", FailureKind.NotReady, times: 100);
        Fail("w2", "w4", FailureKind.Busy, times: 100);
        Fail("w3", "w4", FailureKind.Leaving, times: 100);

        Check(
            ("w2", true, Failed("w1", 100, "That process was stopped or has crashed")),
            ("w2", false, Failed("w3", 2, "That process was stopped or has crashed")));
    }

    [Fact]
    public void A_first_failure_is_retried_and_a_worker_that_is_not_running_is_not_blamed_twice()
    {
        Fail("w1", "w2", FailureKind.Unreachable, times: 1);
        foreach (string asker in (string[])["w1", "w2", "w4"]) Fail(asker, "w3", FailureKind.Unreachable);
        _workers["w3"] = _workers["w3"] with { State = WatchState.NotAnswering };

        Check(("w2", false, "This worker is running, but w1 failed to exchange with it: it is so. Workers retry automatically."));
    }

    [Fact]
    public void A_slow_link_another_configuration_and_an_old_version_are_reported()
    {
        See("w4", "w1", peer => peer with { Throughput = 2e6 });
        Change("w1", status => status with { Peers = [.. status.Peers.Where(peer => peer.Name != "w4")] });
        See("w2", "w3", peer => peer with { Endpoint = "10.0.0.3:45002" });
        var failure = new Failure(FailureKind.Protocol, "w3 runs an older version");
        _workers["w3"] = _workers["w3"] with { State = WatchState.NotAnswering, Failure = failure };

        Check(
            ("w1", false, "This worker's peer list does not include w4. It may have been started with a different configuration."),
            ("w2", false, "This worker expects w3 at 10.0.0.3:45002, but this configuration says host-w3:45000."),
            ("w3", false, "This worker is reachable but does not report its status: w3 runs an older version. "
                + "Install the same version of Dpwa on all"),
            ("w4", false, "This worker receives parameters from w1 at only 2.0 MB/s (median of all links: 100.0 MB/s), "
                + "so sending the 10.0 MB model takes 5 s."));
    }

    [Theory]
    [InlineData(CheckState.TimedOut, false, true)]
    [InlineData(CheckState.NotRunning, false, true)]
    [InlineData(CheckState.NotRunning, true, false)]
    public void A_worker_that_others_reach_is_not_blamed_if_this_machine_does_not(object state, bool isLocal, bool isFound)
    {
        _workers["w3"] = new(_workers["w3"].Endpoint, WatchState.NotAnswering, Time.GetUtcNow());
        _reports["w3"] = _reports["w3"] with { State = (CheckState)state, IsLocal = isLocal, Fingerprint = null };
        foreach ((string? name, double ago) in ((string, double)[])[("w1", 12), ("w2", 0.5), ("w4", 61)])
        {
            ExchangeRecord[] news = [Exchange("w3", UpdateOutcome.TimedOut), Exchange("w3", ago: ago), Exchange("w1")];
            _workers[name] = _workers[name] with { News = news };
        }


        const string text = "This machine cannot reach the worker, although w1 and w2 communicated with it 0.5 s ago.";
        Check(isFound ? [("w3", false, text)] : []);

        foreach (string name in (string[])["w1", "w2", "w4"]) Fail(name, "w3", FailureKind.Closed, times: 1);
        Check();
    }

    [Fact]
    public async Task A_certificate_that_expires_soon_or_is_missing_is_reported()
    {
        using var folder = new TemporaryFolder();
        await EncryptionGuide.CreateKeysAsync(folder.Location);
        File.Delete(folder["certs/w2.pem"]);
        var time = new FakeTimeProvider(DateTimeOffset.UtcNow);
        var options = new DpwaOptions
        {
            Workers = [.. _reports.Values.Select(report => report.Endpoint)],
            Tls = TlsOptions.Folder(folder["certs"]),
            TimeProvider = time,
        };
        foreach (string name in (string[])["w1", "w2", "w3"])
            _reports[name] = _reports[name] with { IsLocal = true, Fingerprint = name == "w3" ? _reports[name].Fingerprint : null };

        Assert.Equal(["w2", "w3"], Diagnosis.Examine(options, [.. _reports.Values], null).Select(finding => finding.Worker));
        time.Advance(TimeSpan.FromDays(355));
        IReadOnlyList<Finding> found = Diagnosis.Examine(options, [.. _reports.Values], null);

        Assert.Equal([("w1", false), ("w2", true), ("w3", false)], found.Select(finding => (finding.Worker, finding.IsProblem)));
        Assert.Contains("Renew it", found[0].Text);
        Assert.Matches("^This worker cannot authenticate: .*w2.pem", found[1].Text);
        Assert.StartsWith("This worker will fail to authenticate after a restart: ", found[2].Text);
    }

    /// <summary>Compares all findings. Their texts may be longer than these.</summary>
    private void Check(params (string Worker, bool IsProblem, string Text)[] expected)
    {
        IReadOnlyList<Finding> found = Diagnosis.Examine(new(), [.. _reports.Values], View());
        Assert.Equal(
            expected.Select(finding => (finding.Worker, finding.IsProblem)), found.Select(finding => (finding.Worker, finding.IsProblem)));
        Assert.All(found.Zip(expected), pair => Assert.StartsWith(pair.Second.Text, pair.First.Text));
    }

    private static string Failed(string who, int times, string advice) =>
        $"This worker is running, but {who} failed to exchange with it {times} times in a row: it is so. {advice}";

    private ClusterView View() => new(Time.GetUtcNow(), [.. _workers.Values]);

    private static ExchangeRecord Exchange(string peer, UpdateOutcome outcome = UpdateOutcome.Averaged, double ago = 0) =>
        new(1, Time.GetUtcNow().AddSeconds(-ago), 1, outcome, peer, 0, 0, 1, null);

    private void Fail(string from, string to, FailureKind kind, PeerState state = PeerState.BackingOff, int times = 3) =>
        See(from, to, peer => peer with { State = state, LastFailure = kind, FailuresInARow = times, LastError = "it is so" });

    private void See(string from, string to, Func<PeerStatus, PeerStatus> change)
    {
        var well = new PeerStatus(to, $"host-{to}:45000", 1000, PeerState.Available, null, 1, 1, 10, 0)
        {
            Latency = TimeSpan.FromMilliseconds(1),
            Throughput = 1e8,
        };
        PeerStatus seen = _workers[from].Status!.Peers.FirstOrDefault(peer => peer.Name == to) ?? well;
        Change(from, status => status with { Peers = [.. status.Peers.Where(peer => peer.Name != to), change(seen)] });
    }

    private void Change(string name, Func<WorkerStatus, WorkerStatus> change) =>
        _workers[name] = _workers[name] with { Status = change(_workers[name].Status!) };
}
