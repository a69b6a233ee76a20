using System.Diagnostics;
using Dpwa.Tests.Shared;

namespace Dpwa.Long.Tests.Browser;

/// <summary>Checks that the chart library of the dashboard is the published one.</summary>
public sealed class NpmTests
{
    private static readonly string Project = Path.Combine(Repository.Root, "src", "Dpwa.Cli", "Dashboard");

    [Fact]
    public async Task The_vendored_chart_library_equals_the_npm_package()
    {
        using var folder = new TemporaryFolder();
        foreach (string file in (string[])["package.json", "package-lock.json", ".npmrc", "vendor.mjs"])
            File.Copy(Path.Combine(Project, file), folder[file]);
        Directory.CreateDirectory(folder["wwwroot/vendor"]);
        Assert.SkipUnless(await Run(folder.Location, "npm", "ci", "--ignore-scripts"), "npm is not installed, or reaches no registry.");
        Assert.True(await Run(folder.Location, "npm", "run", "vendor"));
        foreach (string file in Directory.GetFiles(folder["wwwroot/vendor"]))
            Assert.Equal(
                await File.ReadAllTextAsync(file, TestContext.Current.CancellationToken),
                await File.ReadAllTextAsync(Served(Path.GetFileName(file)), TestContext.Current.CancellationToken));
    }

    private static string Served(string file) => Path.Combine(Project, "wwwroot", "vendor", file);

    private static async Task<bool> Run(string folder, string command, params string[] arguments)
    {
        try
        {
            using Process process = Process.Start(
                new ProcessStartInfo(command, arguments)
                {
                    WorkingDirectory = folder,
                    RedirectStandardOutput = true,
                    RedirectStandardError = true,
                    UseShellExecute = false,
                }
            )!;
            await Task.WhenAll(
                process.StandardOutput.ReadToEndAsync(TestContext.Current.CancellationToken),
                process.StandardError.ReadToEndAsync(TestContext.Current.CancellationToken));
            await process.WaitForExitAsync(TestContext.Current.CancellationToken);
            return process.ExitCode == 0;
        }
        catch (System.ComponentModel.Win32Exception)
        {
            return false;
        }
    }
}
