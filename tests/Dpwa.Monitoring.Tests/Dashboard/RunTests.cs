using System.Text.Json;
using Dpwa.Cli;
using Dpwa.Cli.Dashboard;
using Dpwa.Cli.Output;
using Dpwa.Cli.Watch;
using Dpwa.Monitoring.Tests.Support;
using Dpwa.Tests.Shared;
using Microsoft.Data.Sqlite;

namespace Dpwa.Monitoring.Tests.Dashboard;

/// <summary>Tests what the dashboard's page is told about a run, and what is stored of it.</summary>
public sealed class RunTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();
    private HistoryStore _store;
    private HistoryRecorder _recorder;

    public RunTests()
    {
        _store = HistoryStore.Open(Data);
        _recorder = new(_store, "c", ["w1", "w2"]);
    }

    private string Data => _folder["runs.db"];

    private RecordedRun History => new HistoryReader(Data).History(1, 100)!;

    public void Dispose()
    {
        _store.Dispose();
        _folder.Dispose();
    }

    [Fact]
    public void Nothing_is_stored_before_a_worker_runs()
    {
        JsonElement update = Add(0, Views.Silent("w1"), Views.Silent("w2"));
        Assert.Equal(("null", "waiting waiting"), (update.GetProperty("run").GetRawText(), States(update)));
        Assert.Empty(new HistoryReader(Data).Runs());
    }

    [Fact]
    public void A_worker_that_dies_is_reported_once_and_once_more_when_it_is_back()
    {
        Add(0, Views.Running("w1"), Views.Running("w2"));
        Assert.Equal("running notAnswering", States(Add(1, Views.Running("w1"), Views.Silent("w2", "refused"))));
        Add(2, Views.Running("w1"), Views.Silent("w2", "refused"));
        Assert.Equal(1, Add(3, Views.Running("w1"), Views.Running("w2", life: 2, step: 7)).GetProperty("run").GetInt64());
        Assert.Equal(
            [
                ("w2", ClusterEventKind.Silent, "w2 stopped responding: refused"),
                ("w2", ClusterEventKind.Started, "w2 restarted (pid 1)"),
            ],
            History.Events.Select(what => (what.Worker, what.Kind, what.Text)));
    }

    [Fact]
    public void A_decision_is_on_the_page_while_it_lasts_and_stays_in_the_events()
    {
        const string rejects = "w1 rejects the model of w2 as an outlier";
        JsonElement update = Add(0, Views.Running("w1").Deciding(new() { RejectedPeers = ["w2"] }), Views.Running("w2"));
        Assert.Equal(rejects, Assert.Single(update.GetProperty("decisions").EnumerateArray()).GetProperty("text").GetString());
        Assert.Empty(Add(1, Views.Running("w1"), Views.Running("w2")).GetProperty("decisions").EnumerateArray());
        Assert.Equal(
            [("w2", ClusterEventKind.DecisionWarning, rejects), ("w2", ClusterEventKind.Recovered, "w1 averages with w2 again")],
            History.Events.Select(what => (what.Worker, what.Kind, what.Text)));
    }

    [Fact]
    public void Only_exchanges_since_the_last_update_that_ended_are_counted()
    {
        ExchangeRecord[] news =
        [
            Views.Averaged(1, "w2") with { At = Views.Start.AddHours(-1) },
            Views.Averaged(2, "w2"),
            Views.Averaged(3, "stranger"),
            Views.Averaged(4, "w1"),
            Views.Without(UpdateOutcome.InProgress, 5, "w2"),
            Views.Without(UpdateOutcome.TimedOut, 6, "w2"),
            Views.Without(UpdateOutcome.NoPeer, 7, null),
        ];
        JsonElement update = Add(0, Views.Running("w1", loss: double.MaxValue, news: news), Views.Running("w2", loss: double.MaxValue));
        Assert.Equal(
            (3, 1),
            (
                update.GetProperty("cluster").GetProperty("averaged").GetInt32(),
                update.GetProperty("cluster").GetProperty("failed").GetInt32()));
        Assert.Equal([(1, 0, true), (1, 0, false)], update.GetProperty("exchanges").EnumerateArray().Select(exchange =>
            (exchange.GetProperty("from").GetInt32(), exchange.GetProperty("to").GetInt32(), exchange.GetProperty("ok").GetBoolean())));
        Assert.Equal([new("w2", "w1", 1, 1)], History.Edges);
    }

    [Fact]
    public void Restarting_every_worker_starts_a_new_run()
    {
        foreach ((ulong life1, ulong life2) in ((ulong, ulong)[])[(1, 1), (2, 1), (2, 2)])
            Assert.Equal(1, Add(life1 + life2, Views.Running("w1", life1), Views.Running("w2", life2)).GetProperty("run").GetInt64());
        Add(5, Views.Silent("w1"), Views.Silent("w2"));
        JsonElement next = Add(6, Views.Running("w1", life: 3), Views.Silent("w2"));
        Assert.Equal((2, 0.0, "running waiting"), (next.GetProperty("run").GetInt64(), next.GetProperty("t").GetDouble(), States(next)));
    }

    [Fact]
    public void A_restarted_dashboard_continues_the_run_and_shows_workers_that_died_meanwhile()
    {
        ExchangeRecord[] first = [Views.Averaged(1, "w2"), Views.Averaged(2, "w2")];
        Add(0, Views.Running("w1", loss: 1, news: first), Views.Running("w2", loss: 2));
        Restart("w0", "w1", "w2");
        // The first answer contains the last exchanges again. Of the worker's clock, they were a minute ago.
        WorkerView again = Views.Running("w1", loss: 4, news: [.. first, Views.Averaged(3, "w2") with { At = Views.Start.AddSeconds(60) }]);
        again = again with { Status = again.Status! with { Now = Views.Start.AddSeconds(60) } };
        JsonElement update = Add(
            60,
            Views.Running("w0", loss: 3, news: Views.Averaged(1, "w1")),
            again,
            Views.Silent("w2") with { State = WatchState.Waiting, Status = null });
        Assert.Equal(
            (1, 60.0, "running running notAnswering"),
            (update.GetProperty("run").GetInt64(), update.GetProperty("t").GetDouble(), States(update)));
        Assert.Equal(
            ["w1: 1, 4", "w2: 2, ", "w0: , 3"], History.Workers.Select(worker => $"{worker.Name}: {string.Join(", ", worker.Loss)}"));
        Assert.Equal([new("w1", "w0", 1, 0), new("w2", "w1", 3, 0)], History.Edges);
    }

    [Fact]
    public void While_the_file_is_locked_the_page_continues_and_nothing_is_lost()
    {
        using var other = new SqliteConnection($"Data Source={Data};Pooling=False");
        other.Open();
        using (other.BeginTransaction())
        {
            JsonElement first = Add(0, Views.Running("w1", news: Views.Averaged(1, "w2")), Views.Running("w2"));
            Assert.Equal(("null", "database is locked"), (first.GetProperty("run").GetRawText(), first.GetProperty("notKept").GetString()));
            Add(1, Views.Running("w1", news: Views.Averaged(2, "w2")), Views.Silent("w2"));
        }

        JsonElement kept = Add(2, Views.Running("w1", news: Views.Averaged(3, "w2")), Views.Silent("w2"));
        Assert.Equal(
            (1, 2.0, "null"),
            (kept.GetProperty("run").GetInt64(), kept.GetProperty("t").GetDouble(), kept.GetProperty("notKept").GetRawText()));
        Assert.Equal(3, History.Cluster["averaged"].Sum());
        Assert.Equal(ClusterEventKind.Silent, Assert.Single(History.Events).Kind);
    }

    [Fact]
    public void A_long_run_is_downsampled_without_losing_exchanges()
    {
        const int seconds = HistoryStore.MaxPoints * 5;
        _store.Begin("c", ["w1"], Views.Start);
        IEnumerable<PageUpdate> updates = Enumerable
            .Range(0, seconds)
            .Select(s => new PageUpdate(
                Views.At(s, Views.Running("w1", step: s, loss: s)),
                new(1, s, null, s, 1, null, null, 1, 0),
                [new("w2", "w1", true, 0)],
                []));
        _store.Write(1, updates);

        RecordedRun all = new HistoryReader(Data).History(1, HistoryStore.MaxPoints)!;
        Assert.Equal((8, seconds / 8, seconds), (all.Width, all.Times.Count, all.Cluster["averaged"].Sum()));
        // The mean loss of the first eight seconds (0 to 7), and the last clock of the run.
        Assert.Equal((3.5f, 3.5f, seconds - 1), (all.Workers[0].Loss[0], all.Cluster["loss"][0], all.Workers[0].Clock[^1]));
        Assert.Equal((64, seconds / 64, seconds), (History.Width, History.Times.Count, History.Cluster["averaged"].Sum()));
        Assert.Equal([new("w2", "w1", seconds, 0)], all.Edges);
        Assert.InRange(new FileInfo(Data).Length + new FileInfo($"{Data}-wal").Length, 0, 1_000_000);
    }

    [Fact]
    public void A_finished_run_is_unchanged_however_long_the_dashboard_stays_open()
    {
        foreach (int s in (int[])[0, 1, 2]) Add(s, Views.Running("w1"), Views.Running("w2"));
        foreach (int s in (int[])[3, 4, 100_000]) Add(s, Views.Silent("w1"), Views.Silent("w2"));
        Assert.Equal([0, 1, 2, 3], History.Times);
        Assert.Equal([2, 2, 2, 0], History.Cluster["running"]);
        Assert.Equal(Views.Start.AddSeconds(2), History.Run.Ended);
    }

    [Fact]
    public void Workers_that_keep_restarting_displace_no_run_of_another_title()
    {
        long earlier = _store.Begin("last month", ["w1"], Views.Start);
        for (int i = 1; i <= HistoryStore.MaxRuns + 5; i++) _store.Begin("today", ["w1"], Views.Start.AddSeconds(i));
        Assert.Contains(new HistoryReader(Data).Runs(), run => run.Id == earlier);
    }

    [Fact]
    public void A_rate_that_is_not_a_number_is_stored_as_unknown()
    {
        Add(0, Views.Running("w1") with { SamplesPerSecond = double.NaN }, Views.Running("w2"));
        Assert.Equal([null], History.Cluster["samples"]);
    }

    [Fact]
    public void Only_the_newest_runs_and_events_stay()
    {
        for (int i = 1; i <= HistoryStore.MaxRuns + 5; i++) _store.Begin("c", ["w1"], Views.Start.AddSeconds(i));
        IReadOnlyList<StoredRun> runs = new HistoryReader(Data).Runs();
        Assert.Equal((HistoryStore.MaxRuns, HistoryStore.MaxRuns + 5), (runs.Count, runs[0].Id));
        Assert.Null(new HistoryReader(Data).History(1, 10));

        IEnumerable<ClusterEvent> events = Enumerable
            .Range(0, HistoryStore.MaxEvents + 10)
            .Select(i => new ClusterEvent(Views.Start, "w1", ClusterEventKind.Silent, $"{i}"));
        _store.Write(runs[0].Id, [new(Views.At(0), new(1, null, null, null, null, null, null, 0, 0), [], [.. events])]);
        Assert.Equal(
            Enumerable.Range(10, HistoryStore.MaxEvents).Select(i => $"{i}"),
            new HistoryReader(Data).History(runs[0].Id, 10)!.Events.Select(what => what.Text));
    }

    [Fact]
    public void Two_dashboards_cannot_write_to_one_file() =>
        Assert.Contains(
            "Another dashboard is using", Assert.Throws<LaunchException>(() => HistoryStore.Open(Data)).Message, StringComparison.Ordinal);

    [Theory]
    [InlineData("CREATE TABLE note (text TEXT)", "does not contain runs")]
    [InlineData("CREATE TABLE run (id INTEGER); PRAGMA user_version = 99", "was written by another version of dpwa")]
    [InlineData(null, "does not contain runs")]
    public void A_file_of_another_program_or_version_is_left_as_it_is(string? sql, string expected)
    {
        string file = _folder["other"];
        if (sql is null) File.WriteAllText(file, new string('x', 4096));
        else Run(file, sql);
        byte[] before = File.ReadAllBytes(file);
        Assert.Contains(expected, Assert.Throws<LaunchException>(() => HistoryStore.Open(file)).Message, StringComparison.Ordinal);
        Assert.Equal(before, File.ReadAllBytes(file));
    }

    /// <summary>Returns the update as the page gets it.</summary>
    private JsonElement Add(double seconds, params WorkerView[] workers) =>
        JsonSerializer.SerializeToElement(_recorder.Add(Views.At(seconds, workers)), JsonTypes.Default.Options);

    private static string States(JsonElement update) =>
        string.Join(' ', update.GetProperty("workers").EnumerateArray().Select(worker => worker.GetProperty("state").GetString()));

    private void Restart(params string[] workers)
    {
        _store.Dispose();
        _store = HistoryStore.Open(Data);
        _recorder = new(_store, "c", workers);
    }

    private static void Run(string file, string sql)
    {
        using var connection = new SqliteConnection($"Data Source={file};Pooling=False");
        connection.Open();
        connection.Run(sql);
    }
}
