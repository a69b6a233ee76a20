using Dpwa.Cli.Check;
using Dpwa.Cli.Tests.Docs;
using Dpwa.Cli.Tests.Support;
using Dpwa.Cli.Tests.Watch;
using Dpwa.Cli.Watch;
using Dpwa.Hosting;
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
            _reports[name] = new(worker, CheckState.Running, [], IsLocal: false, []) { Greeting = new WorkerGreeting(name, 1, 1, 7) };
            _workers[name] = new(worker, WatchState.Running, Time.GetUtcNow())
            {
                Status = FakeWorker.Fresh(name, Time) with { SnapshotBytes = 10_000_000 },
                ClockOffset = TimeSpan.Zero,
                RoundTrip = TimeSpan.FromMilliseconds(2),
            };
            foreach (string to in Names.Where(to => to != name)) See(name, to, peer => peer);
        }
    }

    [Fact]
    public void A_rejected_model_is_a_warning_about_its_worker()
    {
        foreach (string name in Names[..2]) Change(name, status => status with { Decisions = new() { RejectedPeers = ["w3"] } });
        Check(("w3", false, "w1 and w2 reject the model of w3 as an outlier. Check its data and its learning rate."));
    }

    [Fact]
    public void A_healthy_cluster_has_no_findings()
    {
        Check();
        Assert.Equal(12, Links.Of(View()).Count);
    }

    [Fact]
    public void Duplicate_names_a_rare_version_a_wrong_clock_and_NaN_are_reported_once()
    {
        Change("w1", status => status with { DuplicateNames = ["w2"] });
        Change("w2", status => status with { DuplicateNames = ["w2"], Version = "2.0.0", ModelReplacements = 3 });
        _workers["w2"] = _workers["w2"] with { ClockOffset = TimeSpan.FromSeconds(-75) };
        // The clock of w3 may be right, because its answer has taken long.
        _workers["w3"] = _workers["w3"] with { ClockOffset = TimeSpan.FromSeconds(2.5), RoundTrip = TimeSpan.FromSeconds(2) };

        Check(
            ("w2", true, "Two processes are running as w2. Stop one of them, or give it a different name with DPWA_NAME."),
            ("w2", false, "This worker runs Dpwa 2.0.0, but w1, w3 and w4 run 1.0.0. Install the same version on all machines."),
            ("w2", false, "This worker's system clock is 75.0 s behind this machine's (±0.001 s)."),
            ("w2", false, "This worker's parameters became NaN or infinite 3 times and were restored from the shared state."));
    }

    [Theory]
    [InlineData(
        "w1, w2 and w4",
        "No other worker can reach it. Check that host-w3 is a valid address on their network, and that its firewall allows port 45000.")]
    [InlineData("w1", "The opposite direction works. Check that the firewall on w3's machine allows port 45000.")]
    public void A_worker_that_can_be_reached_in_one_direction_only_has_a_firewall(string askers, string advice)
    {
        // The other workers see w3 as available, because it can connect to them. That none of them can connect to it
        // matters more.
        foreach (string asker in askers.Replace(" and", ",").Split(", "))
            Fail(asker, "w3", FailureKind.ConnectTimedOut, PeerState.Available);

        Check(("w3", true, Failed(askers, 3, advice)));
    }

    [Fact]
    public void Two_workers_that_do_not_reach_each_other_have_something_between_them()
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
                "Use the same model, moving averages (ema=), include and exclude patterns, and method in every worker.")),
            ("w3", true, Failed("w2", 3, "The opposite direction works.")),
            ("w3", true, Failed("w4", 3, "It does respond to this machine, so it may hang intermittently")));
    }

    [Fact]
    public void Only_a_failure_that_continues_is_a_problem_and_a_busy_peer_has_none()
    {
        Fail("w1", "w2", FailureKind.Closed, times: 100);
        Fail("w3", "w2", FailureKind.Closed, times: 2);
        Fail("w1", "w4", FailureKind.NotReady, times: 100);
        Fail("w2", "w4", FailureKind.Busy, times: 100);
        Fail("w3", "w4", FailureKind.Leaving, times: 100);

        Check(
            ("w2", true, Failed("w1", 100, "The peer was stopped or has crashed")),
            ("w2", false, Failed("w3", 2, "The peer was stopped or has crashed")));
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
    [InlineData(9, 12, "12 of this worker's last 21 exchanges failed. Last error: w1 is slow.")]
    [InlineData(12, 9, null)]
    [InlineData(9, 10, null)]
    public void A_worker_whose_last_exchanges_mostly_failed_is_reported(int averaged, int failed, string? text)
    {
        // The counts over the worker's lifetime say the opposite of its last exchanges.
        Change("w2", status => status with { Outcomes = text is null ? [0, 0, 1000] : [1000] });
        _workers["w2"] = _workers["w2"] with
        {
            News =
            [
                .. Enumerable.Repeat(Exchange("w1"), averaged),
                .. Enumerable.Repeat(Exchange("w1", UpdateOutcome.TimedOut), failed),
                .. Enumerable.Repeat(Exchange("w1", UpdateOutcome.InProgress), 50),
            ],
            LastFailure = Exchange("w1", UpdateOutcome.TimedOut) with { Reason = "w1 is slow" },
        };

        Check(text is null ? [] : [("w2", false, text)]);
    }

    [Theory]
    [InlineData(CheckState.TimedOut, false, true)]
    [InlineData(CheckState.NotRunning, false, true)]
    [InlineData(CheckState.NotRunning, true, false)]
    public void A_worker_that_others_reach_is_not_blamed_if_this_machine_does_not(object state, bool isLocal, bool isFound)
    {
        _workers["w3"] = new(_workers["w3"].Endpoint, WatchState.NotAnswering, Time.GetUtcNow());
        _reports["w3"] = _reports["w3"] with { State = (CheckState)state, IsLocal = isLocal, Greeting = null };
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
            _reports[name] = _reports[name] with { IsLocal = true, Greeting = name == "w3" ? _reports[name].Greeting : null };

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
