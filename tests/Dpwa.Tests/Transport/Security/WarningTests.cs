using Dpwa.Monitoring;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Transport.Security;

/// <summary>Tests the warnings and errors for workers without encryption.</summary>
[Collection(NonParallelCollection.Name)]
public class WarningTests
{
    [Theory]
    [InlineData("0.0.0.0", null, false, 1)]
    [InlineData("127.0.0.1", "0.0.0.0", false, 1)]
    [InlineData("127.0.0.1", null, false, 0)]
    [InlineData("localhost", null, false, 0)]
    [InlineData("0.0.0.0", null, true, 0)]
    public async Task A_worker_that_others_can_reach_without_encryption_warns_once(string host, string? listen, bool encrypts, int warnings)
    {
        using var logs = new RecordingLogs();
        await using var worker = new DpwaConnection("w1", Options(host, listen, encrypts) with { LoggerFactory = logs });
        Assert.Equal(warnings, logs.Of(nameof(LogMessages.OpenToAll)).Length);
        Assert.All(logs.Of(nameof(LogMessages.OpenToAll)), entry => NamesBothKeys(entry.ToString()));
    }

    [Theory]
    [InlineData("0.0.0.0", true)]
    [InlineData("127.0.0.1", false)]
    public async Task A_program_without_a_log_is_warned_on_the_standard_error_stream(string host, bool isWarned)
    {
        TextWriter before = Console.Error;
        await using var written = new StringWriter();
        Console.SetError(written);
        try
        {
            await using var worker = new DpwaConnection("w1", Options(host, listen: null, encrypts: false));
        }
        finally
        {
            Console.SetError(before);
        }

        string[] lines = written.ToString().Split(Environment.NewLine, StringSplitOptions.RemoveEmptyEntries);
        Assert.Equal(isWarned ? 1 : 0, lines.Length);
        Assert.All(lines, NamesBothKeys);
    }

    private static void NamesBothKeys(string line)
    {
        Assert.Contains("'cluster_key'", line, StringComparison.Ordinal);
        Assert.Contains("'tls'", line, StringComparison.Ordinal);
    }

    private static DpwaOptions Options(string host, string? listen, bool encrypts) =>
        new() { Workers = [new WorkerAddress("w1", host, 0) { Listen = listen }], ClusterKey = encrypts ? Identities.Source : null };
}
