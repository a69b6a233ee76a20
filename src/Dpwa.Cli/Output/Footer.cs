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
    private const string NoWrap = "\e[?7l", Wrap = "\e[?7h", ClearRestOfLine = "\e[K", ClearBelow = "\e[J";
    private const int UsualHeight = 24;

    private string[] _shown = [];

    /// <summary>Returns whether another program uses the terminal, such as the shell of a background job.</summary>
    public Func<bool> IsInBackground { get; init; } = static () => false;

    /// <summary>Returns the footer of standard output; null unless that is a terminal that can move its cursor.</summary>
    public static Footer? OnTerminal() =>
        Console.IsOutputRedirected || !AnsiConsole.Profile.Capabilities.Ansi
            ? null
            : new(Console.Out, () => Console.WindowHeight) { IsInBackground = IsBackgroundJob };

    /// <summary>Replaces the lines. Those beyond half of the screen are left out from the top, and long ones are cut off.</summary>
    public void Draw(string[] lines)
    {
        lines = [.. lines.TakeLast(lines.Length <= 1 ? 1 : Math.Max(1, (height() is > 0 and var rows ? rows : UsualHeight) / 2))];
        if (IsInBackground()) lines = _shown = [];
        if (lines.SequenceEqual(_shown)) return;

        // One write, and no line is cleared before it is drawn, so nothing flickers.
        StringBuilder text = new StringBuilder(_shown.Length > 0 ? $"\r\e[{_shown.Length}A" : "").Append(NoWrap);
        foreach (string line in lines) text.Append(line).Append(ClearRestOfLine).Append("\r\n");
        terminal.Write(text.Append(Wrap).Append(ClearBelow).ToString());
        _shown = lines;
    }

    /// <summary>Removes the lines, and leaves the cursor where the first one was.</summary>
    public void Erase() => Draw([]);

    private static bool IsBackgroundJob() =>
        !OperatingSystem.IsWindows() && Libc.ForegroundGroupOf(descriptor: 1) is > 0 and var group && group != Libc.OwnGroup();
}
