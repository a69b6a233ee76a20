using Microsoft.Extensions.Logging;

namespace Dpwa.Monitoring;

/// <summary>A line of a message as a worker prints it, such as <c>dpwa: warning: w2 is cut off.</c></summary>
/// <remarks>
/// People can read these lines as they are. <c>dpwa run</c> finds them in a worker's output, keeps all of them in the worker's log, and
/// decides by the level which ones the console shows. Python's <c>_native/log.py</c> and <c>sitecustomize.py</c> write the same format.
/// </remarks>
internal readonly record struct MessageLine(LogLevel Level, string Text)
{
    private const string Prefix = "dpwa: ";

    private static readonly LogLevel[] LabeledLevels = [LogLevel.Debug, LogLevel.Warning, LogLevel.Error];

    public static MessageLine Debug(string text) => new(LogLevel.Debug, text);

    public static MessageLine Information(string text) => new(LogLevel.Information, text);

    public static MessageLine Warning(string text) => new(LogLevel.Warning, text);

    public static MessageLine Error(string text) => new(LogLevel.Error, text);

    /// <summary>Returns the message in a line of output; null if the line is the program's own.</summary>
    public static MessageLine? Parse(string line)
    {
        if (!line.StartsWith(Prefix, StringComparison.Ordinal))
            return null;

        string text = line[Prefix.Length..];
        foreach (LogLevel level in LabeledLevels)
        {
            string label = LabelOf(level);
            if (text.StartsWith(label, StringComparison.Ordinal))
                return new MessageLine(level, text[label.Length..]);
        }

        return new MessageLine(LogLevel.Information, text);
    }

    /// <summary>Returns the index at which a message begins in a line, which the program may have left unfinished; or else -1.</summary>
    public static int IndexIn(string line)
    {
        int index = line.IndexOf(Prefix, StringComparison.Ordinal);
        if (index <= 0 || string.IsNullOrWhiteSpace(line[..index]))
            return index;

        // Without a label, the program's own words are more likely than a message.
        return Parse(line[index..]) is { Level: not LogLevel.Information } ? index : -1;
    }

    /// <summary>Returns the message with the name of its worker, for a console that shows several workers.</summary>
    public MessageLine About(string worker) =>
        this with { Text = Text.Replace("this worker", worker, StringComparison.OrdinalIgnoreCase) };

    public override string ToString() => $"{Prefix}{LabelOf(Level)}{Text}";

    private static string LabelOf(LogLevel level) => level switch
    {
        <= LogLevel.Debug => "debug: ",
        LogLevel.Information => "",
        LogLevel.Warning => "warning: ",
        _ => "error: ",
    };
}
