using System.Text;

namespace Dpwa.Cli.Run.Workers;

/// <summary>
/// A log that users can follow, truncate, move or delete during the run: every text is written at once, and the file
/// appears again if it is gone. The first text replaces the log of an earlier run, unless <paramref name="appends"/> is true.
/// </summary>
internal sealed class LogFile(string path, bool appends) : TextWriter
{
    /// <summary>The pause before a deleted log appears again. Without it, <c>rm -r</c> would find the folder not empty.</summary>
    private static readonly TimeSpan DeletionTime = TimeSpan.FromMilliseconds(250);

    private bool _exists;
    private FileMode _mode = appends ? FileMode.Append : FileMode.Create;

    public override Encoding Encoding => Encoding.UTF8;

    /// <summary>Returns the message of an error without the path that .NET adds.</summary>
    public static string Reason(Exception error) => error.Message.Split(" : '")[0].TrimEnd('.');

    /// <summary>Writes several lines at once, each with a line feed.</summary>
    public void WriteLines(IReadOnlyList<string> lines) => Write(string.Concat(lines.Select(line => $"{line}\n")));

    public override void WriteLine(string? value) => Write(value + NewLine);

    public override void Write(char value) => Write([value], 0, 1);

    public override void Write(char[] buffer, int index, int count)
    {
        if (_exists && !File.Exists(path)) Thread.Sleep(DeletionTime);
        _exists = false;
        Directory.CreateDirectory(Path.GetDirectoryName(Path.GetFullPath(path))!);
        using var file = new FileStream(path, _mode, FileAccess.Write, FileShare.ReadWrite | FileShare.Delete, bufferSize: 0);
        _mode = FileMode.Append;
        _exists = true;
        file.Write(Encoding.GetBytes(buffer, index, count));
    }
}
