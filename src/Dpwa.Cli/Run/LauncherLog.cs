using Dpwa.Cli.Output;
using Dpwa.Cli.Run.Workers;

namespace Dpwa.Cli.Run;

/// <summary>The file with the launcher's own messages while its workers run, including those that the console leaves out.</summary>
/// <remarks>It is a convenience, so a disk that is full or hangs is not reported here. The workers' logs report that.</remarks>
internal sealed class LauncherLog : IAsyncDisposable
{
    private static readonly TimeSpan DiskTimeout = TimeSpan.FromSeconds(1);

    private readonly LineQueue<string> _lines;

    public LauncherLog(string path, bool appends)
    {
        var file = new LogFile(path, appends);
        _lines = new LineQueue<string>(
            file.WriteLines,
            (lines, why) => $"This log is missing {Screen.Plural(lines, "line")} here: {why}.");
    }

    public void Add(LaunchEvent what)
    {
        string[] lines = [.. LaunchMessages.Of(what).Select(message => $"{what.Time.ToLocalTime():yyyy-MM-dd HH:mm:ss}  {message.Text}")];
        if (lines.Length > 0) _lines.Add(lines);
    }

    public async ValueTask DisposeAsync() => await Task.WhenAny(_lines.CompleteAsync(), Task.Delay(DiskTimeout));
}
