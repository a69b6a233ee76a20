using Microsoft.Playwright;

namespace Dpwa.Long.Tests.Browser;

/// <summary>The browser of this system, shared by all tests of a class.</summary>
public sealed class Chromium : IAsyncLifetime
{
    private static readonly string[] Places = ["/usr/bin/chromium", "/usr/bin/chromium-browser", "/usr/bin/google-chrome"];

    /// <summary>The timeout in milliseconds. It is long because a busy machine is slow.</summary>
    private const int Timeout = 100_000;

    private IPlaywright? _playwright;
    private IBrowser? _browser;

    /// <summary>
    /// Opens a page. <paramref name="complaints"/> collects its errors and warnings, and every address that it requests
    /// outside of the dashboard.
    /// </summary>
    public async Task<IPage> OpenAsync(
        string address, List<string> complaints, int width = 1440, int height = 1000, ColorScheme scheme = ColorScheme.Light)
    {
        Assert.SkipWhen(_browser is null, "There is no chromium here: tests/browser.sh installs it.");
        IBrowserContext context = await _browser.NewContextAsync(
            new()
            {
                ViewportSize = new() { Width = width, Height = height },
                ColorScheme = scheme,
                DeviceScaleFactor = width < 700 ? 2 : 1,
                Locale = "en-GB",
            });
        context.SetDefaultTimeout(Timeout);
        IPage page = await context.NewPageAsync();
        page.Console += (_, message) => { if (message.Type is "error" or "warning") complaints.Add(message.Text); };
        page.PageError += (_, error) => complaints.Add(error);
        page.Request += (_, request) =>
        {
            if (!request.Url.StartsWith(address, StringComparison.Ordinal) && !request.Url.StartsWith("data:", StringComparison.Ordinal))
                complaints.Add($"asked {request.Url}");
        };
        await page.GotoAsync(address);
        return page;
    }

    public async ValueTask InitializeAsync()
    {
        if (Places.FirstOrDefault(File.Exists) is not { } place)
            return;
        Assertions.SetDefaultExpectTimeout(Timeout);
        _playwright = await Playwright.CreateAsync();
        // Chromium's sandbox does not work for root, and the tests open only our own pages.
        _browser = await _playwright.Chromium.LaunchAsync(new() { ExecutablePath = place, Args = ["--no-sandbox"] });
    }

    public async ValueTask DisposeAsync()
    {
        if (_browser is not null)
            await _browser.CloseAsync();
        _playwright?.Dispose();
    }
}
