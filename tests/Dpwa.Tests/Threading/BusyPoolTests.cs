using System.Diagnostics;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Threading;

/// <summary>Tests that a worker needs no thread of the pool. The pool belongs to the process, so each test starts one.</summary>
public sealed class BusyPoolTests : IDisposable
{
    private readonly DirectoryInfo _folder = Directory.CreateTempSubdirectory("dpwa-");

    [Theory(Timeout = 60_000)]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Workers_meet_time_out_merge_and_shut_down_while_the_program_holds_the_whole_pool(bool encrypts)
    {
        string settings = encrypts ? $"cluster_key: {{environment: {Identities.Source.Environment}}}" : "";
        string program = Path.Combine(AppContext.BaseDirectory, "Dpwa.TestWorker.dll");
        using Process worker = Process.Start(new ProcessStartInfo("dotnet", [program, "starved", settings, _folder.FullName])
        {
            RedirectStandardOutput = true,
            UseShellExecute = false,
        })!;
        try
        {
            string output = await worker.StandardOutput.ReadToEndAsync(TestContext.Current.CancellationToken);
            Assert.Equal(["timed out", "averaged", "merged", "disposed"], output.TrimEnd().Split(Environment.NewLine));
        }
        finally
        {
            worker.Kill();
        }
    }

    public void Dispose()
    {
        // The last worker removes it.
        if (Directory.Exists(_folder.FullName))
            _folder.Delete(recursive: true);
    }
}
