using Dpwa.Configuration;
using Spectre.Console;

namespace Dpwa.Cli.Output;

/// <summary>Tables and sentences on standard output, and errors on standard error.</summary>
internal static class Screen
{
    // Wider than any line, and small enough for Spectre's arithmetic.
    private const int Unfolded = 100_000;
    private const int MaxNames = 3;

    public static TableBorder Border => Console.IsOutputRedirected ? TableBorder.Ascii2 : TableBorder.Rounded;

    /// <summary>The width of the terminal; null if standard output is redirected, or the terminal does not tell.</summary>
    public static int? Columns => !Console.IsOutputRedirected && Console.WindowWidth is > 0 and var width ? width : null;

    /// <summary>Returns a console for standard output. Redirected output has no width, so its lines are not wrapped.</summary>
    public static IAnsiConsole Create()
    {
        IAnsiConsole console = AnsiConsole.Create(new() { Out = new AnsiConsoleOutput(Console.Out) });
        if (Console.IsOutputRedirected) console.Profile.Width = Unfolded;
        return console;
    }

    /// <summary>Prints a numbered list of what the user should do next.</summary>
    public static void PrintNextSteps(params IEnumerable<string> steps)
    {
        Console.Out.WriteLine($"{Environment.NewLine}Next steps:");
        foreach ((int i, string step) in steps.Index()) Console.Out.WriteLine($"  {i + 1}. {step}");
    }

    public static void PrintErrors(params IEnumerable<string> errors)
    {
        foreach (string error in errors) Console.Error.WriteLine(Ansi.OnError.Colour(error, Ansi.Red));
    }

    public static string Plural(int count, string what) => count == 1 ? $"1 {what}" : $"{count} {what}s";

    /// <summary><c>w1</c>, <c>w1 and w2</c>, <c>w1, w2, w3 and 5 more</c>.</summary>
    public static string Names(IReadOnlyList<string> names) => names.Count switch
    {
        0 => "",
        1 => names[0],
        <= MaxNames => $"{string.Join(", ", names.Take(names.Count - 1))} and {names[^1]}",
        _ => Words.List(names, MaxNames),
    };

    /// <summary>Shortens a text to a number of columns, the last of which is then an ellipsis.</summary>
    public static string Truncate(string text, int width) => text.Length <= width ? text : $"{text[..(width - 1)]}…";
}
