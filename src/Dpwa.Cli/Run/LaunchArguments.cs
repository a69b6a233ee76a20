using System.CommandLine;
using Dpwa.Cli.Join;
using Dpwa.Cli.Run.Processes;
using Dpwa.Configuration;

namespace Dpwa.Cli.Run;

/// <summary>The arguments of <c>dpwa run</c>, divided into its own options and the user's command.</summary>
/// <remarks>
/// As in torchrun, the command starts at the first word that is neither an option nor an option's value. System.CommandLine would also
/// look for options after that word, so it gets the arguments with <c>--</c> between the two parts.
/// </remarks>
/// <param name="Options">The words before the command.</param>
/// <param name="Command">The program and its arguments.</param>
/// <param name="HasDashes">Whether the user has typed <c>--</c> before the command.</param>
internal sealed record LaunchArguments(string[] Options, string[] Command, bool HasDashes)
{
    public const string Dashes = "--";

    /// <summary>Divides the words that follow <c>dpwa run</c>.</summary>
    /// <exception cref="LaunchException">An option before the command is unknown.</exception>
    public static LaunchArguments Split(string[] words, IReadOnlyList<Option> options)
    {
        for (int i = 0; i < words.Length; i++)
        {
            string word = words[i];
            if (word == Dashes) return new LaunchArguments(words[..i], words[(i + 1)..], HasDashes: true);

            // An unset shell variable is reported later, with the options.
            if (word == "") continue;
            if (!word.StartsWith('-')) return new LaunchArguments(words[..i], words[i..], HasDashes: false);

            string name = word.Split('=', ':')[0];
            Option option = options.FirstOrDefault(known => NamesOf(known).Contains(name)) ?? throw Unknown(name, options);
            bool hasValue = name != word;
            if (!hasValue && i + 1 < words.Length && IsValueOf(option, words[i + 1])) i++;
        }

        return new LaunchArguments(words, Command: [], HasDashes: false);
    }

    private static IEnumerable<string> NamesOf(Option option) => [option.Name, .. option.Aliases];

    private static bool IsValueOf(Option option, string word)
    {
        if (option.IsFlag() || word.StartsWith(Dashes, StringComparison.Ordinal)) return false;
        if (option.Arity.MinimumNumberOfValues > 0) return true;

        // Only the value of --join is optional: both 'dpwa run --join token.txt train.py' and 'dpwa run --join train.py' are valid.
        return !word.StartsWith('-') && !IsProgram(word);
    }

    private static bool IsProgram(string word)
    {
        if (Interpreters.IsScript(word) || Interpreters.IsAssembly(word)) return true;

        // On some file systems, every file is executable.
        return Programs.Find(word) is not null && !TokenArgument.IsTokenFile(word);
    }

    private static LaunchException Unknown(string name, IReadOnlyList<Option> options)
    {
        // The dashes are left out, because they would make all names look alike.
        IEnumerable<string> known = options
            .Where(option => !option.Hidden)
            .SelectMany(NamesOf)
            .Where(other => other.StartsWith(Dashes, StringComparison.Ordinal))
            .OrderBy(other => Math.Abs(other.Length - name.Length))
            .Select(other => other.TrimStart('-'));
        string advice = Words.Nearest(name.TrimStart('-'), known) is { } nearest
            ? $"Did you mean '--{nearest}'?"
            : "Put your program's options after its name, or see 'dpwa run --help'.";
        return new LaunchException($"Unknown option '{name}'. {advice}");
    }
}
