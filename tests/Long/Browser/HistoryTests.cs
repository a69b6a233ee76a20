using System.Net;
using System.Text.Json;
using Dpwa.Cli.Dashboard;
using Dpwa.Cli.Output;
using Dpwa.Cli.Watch;
using Dpwa.Monitoring.Tests.Support;
using Dpwa.Tests.Shared;
using Microsoft.Data.Sqlite;
using Microsoft.Playwright;
using static Microsoft.Playwright.Assertions;

namespace Dpwa.Long.Tests.Browser;

/// <summary>The dashboard's page while no worker is training.</summary>
public sealed class HistoryTests(Chromium chromium) : IClassFixture<Chromium>
{
    private readonly List<string> _complaints = [];

    [Fact]
    public async Task The_page_says_that_it_waits_for_the_first_worker()
    {
        using var folder = new TemporaryFolder();
        await using DashboardServer server = await Start(folder);
        IPage page = await chromium.OpenAsync(server.Address.AbsoluteUri, _complaints);
        await Expect(page.Locator("#notice")).ToContainTextAsync("No worker has responded yet");
        await Expect(page.Locator("#live")).ToHaveTextAsync("Waiting for workers");
        await Expect(page.Locator("tr[data-state=waiting]")).ToHaveCountAsync(2);
        await Expect(page.Locator("#loss .empty")).ToHaveTextAsync("No loss reported yet.");
        Assert.Empty(_complaints);
    }

    [Fact]
    public async Task Past_runs_are_shown_and_compared()
    {
        using var folder = new TemporaryFolder();
        using (var store = HistoryStore.Open(folder["runs.db"]))
        {
            var recorder = new HistoryRecorder(store, "dpwa.yaml", ["w1", "w2"]);
            foreach (int life in (int[])[1, 2])
            {
                for (int s = 0; s < 90; s++)
                    recorder.Add(
                        Views.At(
                            life * 100 + s,
                            Views.Running(
                                "w1",
                                (ulong)life,
                                s,
                                life * 10.0 / (s + 1),
                                s == life ? [Views.Without(UpdateOutcome.TimedOut, 1, "w2")] : []),
                            Views.Running("w2", (ulong)life, s, life * 9.0 / (s + 1))));
            }
        }

        await using DashboardServer server = await Start(folder);
        IPage page = await chromium.OpenAsync(server.Address.AbsoluteUri, _complaints);
        await Expect(page.Locator("#live")).ToHaveTextAsync("Waiting for workers");
        ILocator began = page.Locator("#tiles div:nth-child(2) .more");
        await Expect(began).ToHaveTextAsync("started at 19");
        await page.SelectOptionAsync("#run", "1");
        await Expect(began).ToHaveTextAsync("started at 9.5");
        await Expect(page.Locator("#run")).ToHaveValueAsync("1");
        // Counts the whole run, not only its last minute.
        await Expect(page.Locator("#tiles div:nth-child(6)")).ToHaveTextAsync("Failures1 0 averaged");
        await page.SelectOptionAsync("#other", "2");
        await page.Locator("button.log[data-chart=loss]").ClickAsync();
        await page.Locator("tr[data-worker=w2]").ClickAsync();
        await Expect(page.Locator("#workers [aria-pressed=true]")).ToHaveCountAsync(1);
        await Expect(page.Locator("#loss canvas").First).ToBeVisibleAsync();
        Assert.Empty(_complaints);
    }

    [Fact]
    public async Task A_finished_run_is_not_shown_as_failed()
    {
        using var folder = new TemporaryFolder();
        await using DashboardServer server = await Start(folder);
        IPage page = await chromium.OpenAsync(server.Address.AbsoluteUri, _complaints);
        await Watch(server, 0, 1);
        await Expect(page.Locator("#live")).ToHaveTextAsync("Live");
        WorkerView[] left = [.. new[] { "w1", "w2" }.Select(name => Views.Silent(name) with { State = WatchState.Left })];
        await server.WatchAsync(
            new[] { Views.At(2, Views.Running("w1"), Views.Running("w2")), Views.At(3, left) }.ToAsyncEnumerable(),
            TestContext.Current.CancellationToken);
        await Expect(page.Locator("#live")).ToHaveTextAsync("Run has ended");
        await Expect(page.Locator("tr[data-state=left]")).ToHaveCountAsync(2);
        await Expect(page.Locator("#tiles .bad")).ToHaveCountAsync(0);
        await Expect(page.Locator("#events li[data-kind=left]")).ToHaveCountAsync(2);
        Assert.Empty(_complaints);
    }

    [Fact]
    public async Task Decisions_have_a_card_while_they_last_and_stay_in_the_events()
    {
        using var folder = new TemporaryFolder();
        await using DashboardServer server = await Start(folder);
        await server.WatchAsync(Rounds(1, 0), TestContext.Current.CancellationToken);
        IPage page = await chromium.OpenAsync(server.Address.AbsoluteUri, _complaints);
        await Expect(page.Locator("#live")).ToHaveTextAsync("Live");
        await Expect(page.Locator("#decisions")).ToBeHiddenAsync();

        WorkerView w1 = Views.Running("w1").Deciding(new() { RejectedPeers = ["w2"], IsNonIid = true, WaitsForExchanges = true });
        await server.WatchAsync(new[] { Views.At(1, w1, Views.Running("w2")) }.ToAsyncEnumerable(), TestContext.Current.CancellationToken);
        await Expect(page.Locator("#decisions dt")).ToHaveTextAsync(["outlier", "non-IID"]);
        await Expect(page.Locator("#decisions dt.warning + dd")).ToContainTextAsync("w1 rejects the model of w2");

        await server.WatchAsync(Rounds(1, 2), TestContext.Current.CancellationToken);
        await Expect(page.Locator("#decisions")).ToBeHiddenAsync();
        await page.ReloadAsync();
        await Expect(page.Locator("#events li[data-kind=decisionWarning]")).ToContainTextAsync("w1 rejects the model of w2");
        Assert.Empty(_complaints);
    }

    [Fact]
    public async Task Live_updates_do_not_duplicate_stored_data()
    {
        using var folder = new TemporaryFolder();
        await using DashboardServer server = await Start(folder);
        await server.WatchAsync(Rounds(1, 0, 1.5), TestContext.Current.CancellationToken);
        // The server sends the last round again to new pages.
        IPage page = await chromium.OpenAsync(server.Address.AbsoluteUri, _complaints);
        await Expect(page.Locator("#live")).ToHaveTextAsync("Live");
        await Expect(page.Locator("#exchanges-sub")).ToHaveTextAsync("2 averaged, 0 failed");
        Assert.Empty(_complaints);
    }

    [Fact]
    public async Task A_run_that_cannot_be_stored_is_still_shown()
    {
        using var folder = new TemporaryFolder();
        await using DashboardServer server = await Start(folder);
        await server.WatchAsync(Rounds(1, 0, 1), TestContext.Current.CancellationToken);
        IPage page = await chromium.OpenAsync(server.Address.AbsoluteUri, _complaints);
        await Expect(page.Locator("#run")).ToHaveValueAsync("1");
        using (var other = new SqliteConnection($"Data Source={folder["runs.db"]};Pooling=False"))
        {
            other.Open();
            using SqliteTransaction held = other.BeginTransaction();
            await server.WatchAsync(
                new[]
                {
                    Views.At(100, Views.Running("w1", 2), Views.Running("w2", 2)),
                    Views.At(101, Views.Running("w1", 2, step: 7), Views.Silent("w2")),
                }.ToAsyncEnumerable(),
                TestContext.Current.CancellationToken);
            await Expect(page.Locator("#notice")).ToHaveTextAsync("The run cannot be stored at the moment: database is locked.");
            await Expect(page.Locator("#live")).ToHaveTextAsync("Live");
            await Expect(page.Locator("tr[data-worker=w1] td:nth-child(3)")).ToHaveTextAsync("7");
            await Expect(page.Locator("#events li[data-kind=silent] time")).ToHaveTextAsync("0:01");
        }

        await server.WatchAsync(Rounds(2, 102), TestContext.Current.CancellationToken);
        await Expect(page.Locator("#run")).ToHaveValueAsync("2");
        await Expect(page.Locator("#notice")).ToBeHiddenAsync();
        Assert.Empty(_complaints);
    }

    [Fact]
    public async Task A_page_with_too_many_points_reloads_the_downsampled_history()
    {
        using var folder = new TemporaryFolder();
        await using DashboardServer server = await Start(folder);
        await server.WatchAsync(Rounds(1, 0), TestContext.Current.CancellationToken);
        using var store = HistoryStore.Open(folder["elsewhere.db"]);
        var recorder = new HistoryRecorder(store, "dpwa.yaml", ["w1", "w2"]);
        string[] told =
        [
            .. Enumerable
                .Range(0, 1600)
                .Select(s => recorder.Add(Views.At(s, Views.Running("w1"), Views.Running("w2"))))
                .Select(update => JsonSerializer.Serialize(update, JsonTypes.Default.Options)),
        ];
        IPage page = await chromium.OpenAsync("about:blank", []);
        // The test itself sends the events to the page.
        await page.AddInitScriptAsync("window.EventSource = class { constructor() { window.live = this; } close() {} }");
        await page.GotoAsync(server.Address.AbsoluteUri);
        await Expect(page.Locator("#run")).ToHaveValueAsync("1");
        const string Tell = "told => told.forEach((data) => live.onmessage({ data, lastEventId: JSON.parse(data).t }))";
        await page.EvaluateAsync(Tell, told[..1]);
        await Expect(page.Locator("#live")).ToHaveTextAsync("Live");
        await page.RunAndWaitForResponseAsync(
            () => page.EvaluateAsync(Tell, told[1..]), response => response.Url.Contains("api/runs/1?", StringComparison.Ordinal));
    }

    [Fact]
    public async Task The_page_reconnects_after_a_restart_of_the_dashboard()
    {
        using var folder = new TemporaryFolder();
        IPage page;
        int port;
        await using (DashboardServer first = await Start(folder))
        {
            port = first.Address.Port;
            page = await chromium.OpenAsync(first.Address.AbsoluteUri, _complaints);
            await Watch(first, 0, 1, 2);
            await Expect(page.Locator("#live")).ToHaveTextAsync("Live");
            Assert.Empty(_complaints);
        }

        await Expect(page.Locator("#live")).ToHaveTextAsync("Dashboard not reachable");
        await using DashboardServer second = await Start(folder, port);
        await Watch(second, 60, 61, 62);
        await Expect(page.Locator("#live")).ToHaveTextAsync("Live");
        // The page shows all of the run: the part before the restart, and everything since.
        await Expect(page.Locator("tr[data-worker=w1] td:nth-child(3)")).ToHaveTextAsync("62");
        await Expect(page.Locator("#run option")).ToHaveCountAsync(1);
        await Expect(page.Locator("#notice")).ToBeHiddenAsync();
    }

    [Fact]
    public async Task A_link_with_the_token_works_from_another_site_too()
    {
        using var folder = new TemporaryFolder();
        await using DashboardServer server = await DashboardServer.StartAsync(
            new()
            {
                Title = "dpwa.yaml",
                Workers = ["w1", "w2"],
                Data = folder["runs.db"],
                Port = 0,
                Listen = IPAddress.Any,
                Names = ["localhost"],
            });
        IPage page = await chromium.OpenAsync("data:text/html,<a href='" + server.Address + "'>here</a>", []);
        await page.ClickAsync("a");
        await Expect(page.Locator("#live")).ToHaveTextAsync("Waiting for workers");
        Assert.DoesNotContain("token", page.Url, StringComparison.Ordinal);
    }

    /// <summary>Returns rounds, in each of which w1 exchanges once.</summary>
    private static IAsyncEnumerable<ClusterView> Rounds(ulong life, params double[] seconds) =>
        seconds
            .Select((s, i) => Views.At(s, Views.Running("w1", life, news: Views.Averaged(i + 1, "w2")), Views.Running("w2", life)))
            .ToAsyncEnumerable();

    private static Task Watch(DashboardServer server, params int[] seconds) =>
        server.WatchAsync(
            seconds.Select(s => Views.At(s, Views.Running("w1", step: s), Views.Running("w2", step: s))).ToAsyncEnumerable(),
            TestContext.Current.CancellationToken);

    private static async Task<DashboardServer> Start(TemporaryFolder folder, int port = 0)
    {
        DashboardServer server = await DashboardServer.StartAsync(
            new() { Title = "dpwa.yaml", Workers = ["w1", "w2"], Data = folder["runs.db"], Port = port });
        await server.WatchAsync(
            new[] { Views.At(1000, Views.Silent("w1"), Views.Silent("w2")) }.ToAsyncEnumerable(), TestContext.Current.CancellationToken);
        return server;
    }
}
