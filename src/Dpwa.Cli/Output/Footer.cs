using System.Text;
using Dpwa.Cli.Run.Processes;
using Spectre.Console;

namespace Dpwa.Cli.Output;

/// <summary>Lines at the bottom of a terminal that are redrawn in place, while other output scrolls above them.</summary>
/// <remarks>
/// Spectre's live display cannot be used, because the lines above also go to standard error, and have escape sequences of their own.
/// </remarks>
/// <param name="terminal">The terminal.</param>
/// <param name="height">Returns its number of rows; 0 if that is unknown.</param>
internal sealed class Footer(TextWriter terminal, Func<int> height)
{
    private const string NoWrap = "\e[?7l";
    private const string Wrap = "\e[?7h";
    private const string ClearRestOfLine = "\e[K";
    private const string ClearBelow = "\e[J";
    private const int UsualHeight = 24;

    private string[] _shown = [];

    /// <summary>Returns whether another program uses the terminal, such as the shell of a background job.</summary>
    public Func<bool> IsInBackground { get; init; } = static () => false;

    /// <summary>Returns the footer of standard output; null unless that is a terminal that can move its cursor.</summary>
    public static Footer? OnTerminal()
    {
        if (Console.IsOutputRedirected || !AnsiConsole.Profile.Capabilities.Ansi) return null;
        return new(Console.Out, () => Console.WindowHeight) { IsInBackground = IsBackgroundJob };
    }

    /// <summary>Replaces the lines. Those beyond half of the screen are left out from the top, and long ones are cut off.</summary>
    public void Draw(string[] lines)
    {
        if (IsInBackground())
        {
            _shown = [];
            return;
        }

        lines = Fitting(lines);
        if (lines.SequenceEqual(_shown)) return;

        // One write, and no line is cleared before it is drawn, so nothing flickers.
        var text = new StringBuilder();
        if (_shown.Length > 0) text.Append(MoveUp(_shown.Length));
        text.Append(NoWrap);
        foreach (string line in lines) text.Append(line).Append(ClearRestOfLine).Append("\r\n");
        terminal.Write(text.Append(Wrap).Append(ClearBelow).ToString());
        _shown = lines;
    }

    /// <summary>Removes the lines, and leaves the cursor where the first one was.</summary>
    public void Erase() => Draw([]);

    private static string MoveUp(int rows) => $"\r\e[{rows}A";

    private string[] Fitting(string[] lines)
    {
        if (lines.Length <= 1) return [.. lines];
        int rows = height();
        if (rows <= 0) rows = UsualHeight;
        return [.. lines.TakeLast(Math.Max(1, rows / 2))];
    }

    private static bool IsBackgroundJob()
    {
        if (OperatingSystem.IsWindows()) return false;
        int foreground = Libc.ForegroundGroupOf(descriptor: 1);
        return foreground > 0 && foreground != Libc.OwnGroup();
    }
}
