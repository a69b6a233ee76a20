using System.Diagnostics;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Hosting;

/// <summary>Tests that a worker needs no thread of the pool. The pool belongs to the process, so each test starts one.</summary>
public sealed class BusyPoolTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Workers_connect_time_out_merge_and_shut_down_while_the_thread_pool_is_starved(bool encrypts)
    {
        string settings = encrypts ? $"cluster_key: {{environment: {Identities.Source.Environment}}}" : "";
        string program = Path.Combine(AppContext.BaseDirectory, "Dpwa.TestWorker.dll");
        using Process worker = Process.Start(new ProcessStartInfo("dotnet", [program, "starved", settings, _folder.Location])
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
        if (Directory.Exists(_folder.Location))
            _folder.Dispose();
    }
}
