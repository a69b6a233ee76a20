using Spectre.Console;

namespace Dpwa.Cli.Output;

/// <summary>Adds colours to standard output or standard error if it is a terminal with colours and NO_COLOR is not set.</summary>
internal sealed class Ansi(bool isOn)
{
    public const string Red = "31";
    public const string Green = "32";
    public const string Yellow = "33";
    public const string Bold = "1";
    public const string Dim = "2";
    public const string Reset = "\e[0m";

    // Readable on dark and on light backgrounds. Red is reserved for errors.
    private static readonly string[] Palette = ["36", "33", "32", "35", "34", "96", "93", "92", "95", "94"];

    private static bool HasColours => AnsiConsole.Profile.Capabilities is { Ansi: true, ColorSystem: not ColorSystem.NoColors };

    public static Ansi OnOutput => new(!Console.IsOutputRedirected && HasColours);

    public static Ansi OnError => new(ErrorHasColours());

    /// <summary>Returns a colour for a worker. The colours repeat.</summary>
    public static string ForIndex(int index) => Palette[index % Palette.Length];

    public string Colour(string text, string code) => isOn ? $"\e[{code}m{text}{Reset}" : text;

    /// <summary>Resets colours at the end of a worker's line, in case the worker did not.</summary>
    public string Foreign(string text) => isOn && text.Contains('\e') ? text + Reset : text;

    private static bool ErrorHasColours()
    {
        if (Console.IsErrorRedirected) return false;
        if (!Console.IsOutputRedirected) return HasColours;

        // Spectre only examines standard output. That is redirected, so decide by the name of the terminal.
        return Environment.GetEnvironmentVariable("NO_COLOR") is null or ""
            && Environment.GetEnvironmentVariable("TERM") is not (null or "dumb");
    }
}
