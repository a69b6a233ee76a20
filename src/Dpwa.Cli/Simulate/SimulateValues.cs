using System.CommandLine;
using System.CommandLine.Parsing;
using System.Globalization;
using System.Text.RegularExpressions;
using Dpwa.Simulation;
using Dpwa.Simulation.Runs;

namespace Dpwa.Cli.Simulate;

/// <summary>Parses values that have several parts. Invalid ones are null.</summary>
internal static partial class SimulateValues
{
    private const double DayInMilliseconds = 86_400_000;

    /// <summary>Creates an option for such a value.</summary>
    public static Option<T?> Parsed<T>(string name, string helpName, string form, string description, Func<string, T?> parse)
        where T : class => new(name)
        {
            Description = description,
            HelpName = helpName,
            CustomParser = result => Parse(result, result.Tokens[0], name, form, parse),
        };

    /// <summary>Creates an option that can be repeated.</summary>
    public static Option<T[]?> ParsedList<T>(string name, string helpName, string form, string description, Func<string, T?> parse)
        where T : class => new(name)
        {
            Description = description,
            HelpName = helpName,
            CustomParser = result => [.. result.Tokens.Select(token => Parse(result, token, name, form, parse)).OfType<T>()],
        };

    /// <summary>Milliseconds: <c>1</c>, <c>uniform:1:5</c> or <c>lognormal:MEDIAN:SIGMA</c>.</summary>
    public static Distribution? Latency(string text) => Parse(text, static delay => Number(delay, 0, DayInMilliseconds) / 1e3);

    /// <summary><c>1Gbit</c>, <c>uniform:10Mbit:1Gbit</c> or <c>lognormal:MEDIAN:SIGMA</c>.</summary>
    public static Distribution? Bandwidth(string text) => Parse(text, static rate => Quantity.ParseBits(rate) / 8);

    /// <summary><c>1x10</c>: one worker needs ten times as long.</summary>
    public static Stragglers? Slow(string text) => text.Split('x') switch
    {
        [var count, var slowdown] when Whole(count, 0, SimulationPlan.MaxWorkers) is { } k && Number(slowdown, 1, 1e6) is { } f =>
            new(k, f),
        _ => null,
    };

    /// <summary><c>0.01</c> or <c>0.01:3</c>: a chance, and a number of rounds.</summary>
    public static Churn? Deaths(string text) => text.Split(':') switch
    {
        [var chance] when Number(chance, 0, 1) is { } p => new(p),
        [var chance, var rounds] when Number(chance, 0, 1) is { } p && Whole(rounds, 1, 1_000_000) is { } r => new(p, r),
        _ => null,
    };

    /// <summary><c>1-256@10-20</c>: the first and the last worker, counted from 1 as in their names, and rounds.</summary>
    public static NetworkPartition? Partition(string text)
    {
        if (PartitionForm().Match(text) is not { Success: true } match) return null;
        int[] numbers = [.. match.Groups.Values.Skip(1).Select(group => int.Parse(group.Value, CultureInfo.InvariantCulture))];
        return new(numbers[0] - 1, numbers[1] - 1, TimeSpan.FromSeconds(numbers[2]), TimeSpan.FromSeconds(numbers[3]));
    }

    private static T? Parse<T>(ArgumentResult result, Token token, string name, string form, Func<string, T?> parse)
        where T : class
    {
        if (parse(token.Value) is { } value) return value;
        result.AddError($"{name}: '{token.Value}' is invalid. Use the form {form}.");
        return null;
    }

    private static Distribution? Parse(string text, Func<string, double?> number) => text.Split(':') switch
    {
        [var value] when number(value) is { } only => only,
        ["uniform", var least, var most] when number(least) is { } a && number(most) is { } b && a <= b => Distribution.Uniform(a, b),
        ["lognormal", var median, var sigma] when number(median) is { } m && Number(sigma, 0, 2) is { } s => Distribution.LogNormal(m, s),
        _ => null,
    };

    private static int? Whole(string text, int least, int most) =>
        int.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out int value) && value >= least && value <= most
            ? value
            : null;

    private static double? Number(string text, double least, double most)
    {
        const NumberStyles styles = NumberStyles.AllowDecimalPoint | NumberStyles.AllowExponent;
        bool isNumber = double.TryParse(text, styles, CultureInfo.InvariantCulture, out double value);
        return isNumber && value >= least && value <= most ? value : null;
    }

    [GeneratedRegex(@"^(\d{1,6})-(\d{1,6})@(\d{1,6})-(\d{1,6})$")]
    private static partial Regex PartitionForm();
}
