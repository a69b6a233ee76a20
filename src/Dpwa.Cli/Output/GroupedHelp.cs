using System.CommandLine;

namespace Dpwa.Cli.Output;

/// <summary>Options that the help shows under one heading.</summary>
internal sealed record OptionGroup(string Heading, IReadOnlyList<Option> Options);

/// <summary>Writes the help of a command that has many options. System.CommandLine can show only one list of them.</summary>
internal static class GroupedHelp
{
    private const int Width = 80;
    private const int DescriptionColumn = 25;
    private const string Indent = "  ";

    public static void Write(TextWriter output, Command command, string usage, IEnumerable<OptionGroup> groups)
    {
        output.WriteLine($"Description:{output.NewLine}{Indent}{command.Description}{output.NewLine}");
        output.WriteLine($"Usage:{output.NewLine}{Indent}{usage}{output.NewLine}");
        foreach (Argument argument in command.Arguments)
        {
            foreach (string line in Wrap(argument.Description!, Width - Indent.Length)) output.WriteLine(Indent + line);
            output.WriteLine();
        }

        foreach (OptionGroup group in groups)
        {
            output.WriteLine($"{group.Heading}:");
            foreach (Option option in group.Options) WriteOption(output, option);
            output.WriteLine();
        }
    }

    private static void WriteOption(TextWriter output, Option option)
    {
        string label = Indent + LabelOf(option);
        if (label.Length + Indent.Length > DescriptionColumn)
        {
            output.WriteLine(label);
            label = "";
        }

        string description = option.Description!;
        if (option.HasDefaultValue && !option.IsFlag()) description += $" [default: {option.GetDefaultValue()}]";
        foreach (string line in Wrap(description, Width - DescriptionColumn))
        {
            output.WriteLine(label.PadRight(DescriptionColumn) + line);
            label = "";
        }
    }

    private static string LabelOf(Option option)
    {
        // An alias with underscores only repeats the name.
        IEnumerable<string> aliases = option.Aliases.Where(alias => !alias.Contains('_', StringComparison.Ordinal));
        string names = string.Join(", ", aliases.Prepend(option.Name).OrderByDescending(IsShort));
        if (option.IsFlag()) return names;
        bool isOptional = option.Arity.MinimumNumberOfValues == 0;
        return isOptional ? $"{names} [{option.HelpName}]" : $"{names} {option.HelpName}";
    }

    private static bool IsShort(string name) => !name.StartsWith("--", StringComparison.Ordinal);

    private static List<string> Wrap(string text, int width)
    {
        // A default is easier to find if no line break divides it.
        string[] parts = text.Split(" [default: ", 2);
        List<string> words = [.. parts[0].Split(' ')];
        if (parts is [_, var value])
        {
            string note = $"[default: {value}";
            words.AddRange(note.Length <= width ? [note] : note.Split(' '));
        }

        return WordWrap.Fill(words, width);
    }
}
