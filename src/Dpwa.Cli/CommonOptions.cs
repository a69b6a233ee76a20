using System.CommandLine;
using System.CommandLine.Parsing;
using Dpwa.Cli.Run;
using Dpwa.Configuration;

namespace Dpwa.Cli;

/// <summary>Options that several commands share, so that they look the same everywhere.</summary>
internal static class CommonOptions
{
    private const int SecondsOfADay = 86_400;

    public static Option<bool> Flag(string name, string description) => new(name) { Description = description };

    public static Option<T> Value<T>(string name, string helpName, string description) =>
        new(name) { Description = description, HelpName = helpName };

    /// <summary>Creates an option whose default is shown in the help.</summary>
    public static Option<T> Value<T>(string name, string helpName, string description, T usual) =>
        new(name) { Description = description, HelpName = helpName, DefaultValueFactory = _ => usual };

    public static Option<bool> JsonOption(string description = "Print the result as JSON.") => Flag("--json", description);

    public static Option<string?> Config(string description = "Configuration file.") =>
        new("--config", "-c") { Description = $"{description} [default: {ConfigurationFile.Name}]", HelpName = "FILE" };

    public static Option<double> AnswerTimeout() =>
        Value("--timeout", "SECONDS", "Time to wait for each worker's response.", 2.0).AtLeast(0.001).AtMostADay();

    public static Option<HostAndPort?> Address(string name, string description) => new(name)
    {
        Description = description,
        HelpName = "HOST:PORT",
        CustomParser = result =>
        {
            var address = HostAndPort.TryParse(result.Tokens[0].Value);
            if (address is null)
                result.AddError($"{name} must be a reachable host with an optional port, such as 203.0.113.5:23700.");
            return address;
        },
    };

    public static Option<string?> RunName(string description)
    {
        Option<string?> option = Value<string?>("--run", "NAME", description);
        option.Validators.Add(result =>
        {
            if (result.Tokens is [var name] && TextRules.Run(name.Value) is { } fault) result.AddError($"The name of a run {fault}.");
        });
        return option;
    }

    public static Option<string> Logs() =>
        Value("--logs", "DIR", "Log directory, which also identifies the run.", LogDirectory.DefaultPath);

    /// <summary>Returns the values of an option that can be repeated and whose values can be separated by commas.</summary>
    public static IReadOnlyList<string> GetList(this ParseResult arguments, Option<string[]> option) =>
        string.Join(',', arguments.GetValue(option) ?? [])
            .Split(',', StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries);

    public static bool IsFlag(this Option option) => option is Option<bool> || option.Arity.MaximumNumberOfValues == 0;

    /// <summary>Returns advice if an argument looks like a configuration file without its option; otherwise, null.</summary>
    public static string? AdviceOnConfig(string word) =>
        Path.GetExtension(word) is ".yaml" or ".yml" ? $"To pass a configuration file, write --config {word}." : null;

    /// <summary>Returns the name or the alias with which the user has passed an option.</summary>
    public static string TypedName(this OptionResult result) => result.IdentifierToken?.Value ?? result.Option.Name;

    /// <summary>Sets the lower limit, which every number has. It also refuses a comma, with which 0,40 would be read as 40.</summary>
    public static Option<T> AtLeast<T>(this Option<T> option, double least)
    {
        option.Validators.Add(result =>
        {
            if (result.Tokens is [var token] && token.Value.Contains(','))
                result.AddError($"{option.Name} must have no comma. Write a fraction with a point, as in 0.5.");
        });
        return option.Check(value => value >= least, $"must be at least {least}");
    }

    public static Option<T> AtMost<T>(this Option<T> option, double most) =>
        option.Check(value => value <= most, $"must be at most {most}");

    /// <summary>Limits a duration to one day: longer ones are typing errors, and timers have limits too.</summary>
    public static Option<T> AtMostADay<T>(this Option<T> option) =>
        option.Check(value => value <= SecondsOfADay, $"must be at most {SecondsOfADay} seconds (one day)");

    private static Option<T> Check<T>(this Option<T> option, Func<double, bool> isRight, string must)
    {
        option.Validators.Add(result =>
        {
            // If the value is not a number, the option's own conversion reports that.
            if (result.Tokens is [var token]
                && double.TryParse(token.Value, out double value)
                && !isRight(value))
                result.AddError($"{option.Name} {must}.");
        });
        return option;
    }
}
