using System.Text.RegularExpressions;
using Dpwa.Tests.Shared;
using Microsoft.Playwright;
using static Microsoft.Playwright.Assertions;

namespace Dpwa.Long.Tests.Browser;

/// <summary>The dashboard's page in a browser, with workers that train.</summary>
public sealed partial class PageTests(Chromium chromium) : IClassFixture<Chromium>
{
    private readonly List<string> _complaints = [];

    [Fact]
    public async Task The_page_shows_a_kill_and_a_restart_live_and_keeps_the_history_after_a_reload()
    {
        await using LiveCluster cluster = await LiveCluster.StartAsync(4);
        IPage page = await chromium.OpenAsync(cluster.Address, _complaints, height: 1480);
        await Expect(page.Locator("tr[data-state=running]")).ToHaveCountAsync(4);
        await page.WaitForSelectorAsync("#live[data-state=live]");
        // The edges of the graph light up, and exchanges are counted.
        await page.WaitForSelectorAsync("#exchanges[data-lit]:not([data-lit='0'])");
        await Expect(page.Locator("tr[data-worker=w1] td:nth-child(8)"))
            .ToHaveTextAsync(Some(), new() { Timeout = 200_000 });

        cluster.Kill("w3");
        // One round per second: the previous one, the one that was in progress, and the one that detects the failure.
        Assert.InRange(await cluster.RoundsUntilAsync("w3", "notAnswering", TestContext.Current.CancellationToken), 1, 3);
        await page.WaitForSelectorAsync("tr[data-worker=w3][data-state=notAnswering]");
        ILocator died = page.Locator("#events li[data-kind=silent]", new() { HasText = "w3 stopped responding" });
        await Expect(died.First).ToBeVisibleAsync();
        await Expect(page.Locator("#tiles div").First.Locator("dd").First).ToHaveTextAsync("3 of 4");

        cluster.Start("w3");
        await page.WaitForSelectorAsync("tr[data-worker=w3][data-state=running]");
        await Expect(page.Locator("#events li[data-kind=started]", new() { HasText = "w3 restarted" }).First).ToBeVisibleAsync();

        await page.ReloadAsync();
        await page.WaitForSelectorAsync("#live[data-state=live]");
        await Expect(died.First).ToBeVisibleAsync();
        await page.WaitForFunctionAsync(
            "Number(document.querySelector('#tiles div:nth-child(6) .more').textContent.replace(/\\D/g, '')) > 100");
        Assert.Empty(_complaints);
    }

    [Fact]
    public async Task The_page_fits_a_phone_in_dark_mode()
    {
        await using LiveCluster cluster = await LiveCluster.StartAsync(4);
        IPage phone = await chromium.OpenAsync(cluster.Address, _complaints, width: 390, height: 844, scheme: ColorScheme.Dark);
        IPage wide = await chromium.OpenAsync(cluster.Address, _complaints, height: 1480, scheme: ColorScheme.Dark);
        await Expect(phone.Locator("tr[data-state=running]")).ToHaveCountAsync(4);
        await Expect(wide.Locator("tr[data-worker=w1] td:nth-child(8)"))
            .ToHaveTextAsync(TakesPictures ? Thousands() : Some(), new() { Timeout = 200_000 });
        cluster.Kill("w2");
        await phone.WaitForSelectorAsync("tr[data-worker=w2][data-state=notAnswering]");
        await wide.WaitForSelectorAsync("tr[data-worker=w2][data-state=notAnswering]");
        Assert.Equal(390, await phone.EvaluateAsync<int>("document.documentElement.scrollWidth"));
        await Picture(wide, "dashboard-dark");
        Assert.Empty(_complaints);
    }

    [Fact]
    public async Task The_page_keeps_up_with_32_workers()
    {
        await using LiveCluster cluster = await LiveCluster.StartAsync(32, inProcess: 16, stepMilliseconds: 1000);
        IPage page = await chromium.OpenAsync(cluster.Address, _complaints, height: 1480);
        await Expect(page.Locator("tr[data-state=running]")).ToHaveCountAsync(32);
        await page.WaitForSelectorAsync("#exchanges[data-lit]:not([data-lit='0'])");
        TimeSpan before = Environment.CpuUsage.TotalTime;
        // Ten rounds, one per second, at any frame rate. The page must receive every one and keep up with drawing them.
        double[] frames = await page.EvaluateAsync<double[]>(
            """
            () => new Promise((done) => {
              const events = new EventSource("api/live");
              const frames = [], ids = [], times = [];
              let last = performance.now();
              const frame = (now) => {
                frames.push(now - last);
                last = now;
                if (ids.length <= 10) return requestAnimationFrame(frame);
                events.close();
                frames.sort((a, b) => a - b);
                // Who comes anew is told the last round first.
                const latest = new EventSource("api/live");
                latest.onmessage = (message) => {
                  latest.close();
                  const at = (part) => frames[Math.floor(frames.length * part)];
                  const missed = ids.at(-1) - ids[0] + 1 - ids.length;
                  const gaps = times.slice(1).map((time, i) => time - times[i]);
                  done([missed, frames.length, at(0.5), at(0.95), frames.at(-1), message.lastEventId - ids.at(-1), ...gaps]);
                };
              };
              events.onmessage = (message) => {
                ids.push(Number(message.lastEventId));
                times.push(Date.parse(JSON.parse(message.data).at));
              };
              requestAnimationFrame(frame);
            })
            """);
        TestContext.Current.TestOutputHelper!.WriteLine(
            $"{frames[1]} frames in ten rounds, milliseconds from one to the next: {string.Join(", ", frames[6..])}; milliseconds a frame: "
                + $"median {frames[2]:0.0}, 95th of 100 {frames[3]:0.0}, longest {frames[4]:0.0}; CPU of watch and server "
                + $"{(Environment.CpuUsage.TotalTime - before).TotalMilliseconds:0} ms");
        Assert.Equal(0, frames[0]);
        // If a page took much longer than a second per round, its delay would grow with each round.
        Assert.InRange(frames[5], 0, 5);
        Assert.Empty(_complaints);
    }

    [GeneratedRegex(@"^[1-9]")]
    private static partial Regex Some();

    [GeneratedRegex(@"^[\d,]{5,}$")]
    private static partial Regex Thousands();

    /// <summary>
    /// true if the test writes the pictures in docs/images, which differ with each run; otherwise, false.
    /// </summary>
    private static bool TakesPictures { get; } = Environment.GetEnvironmentVariable("DPWA_PICTURES") is not null;

    private static async Task Picture(IPage page, string name)
    {
        if (!TakesPictures)
            return;
        await page.ScreenshotAsync(new() { Path = Path.Combine(Repository.Root, "docs", "images", $"{name}.png"), FullPage = true });
    }
}
