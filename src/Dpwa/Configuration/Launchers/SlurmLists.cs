using System.Globalization;
using System.Text.RegularExpressions;

namespace Dpwa.Configuration.Launchers;

/// <summary>Parses Slurm's compact lists of machines, task counts and ports.</summary>
internal static partial class SlurmLists
{
    // No job has a million machines, so a larger number is a typo.
    private const int MaxNumber = 1_000_000;

    /// <summary>
    /// Returns the machines in a list: <c>a[01-03,7]-x[0-1],b</c> contains a01-x0, a01-x1, a02-x0 and so on, and b.
    /// </summary>
    public static IEnumerable<string> Hosts(string text)
    {
        string[] names = [.. Name().Matches(text).Select(match => match.Value)];
        if (string.Join(',', names) != text || names.Length == 0)
            throw LaunchEnvironment.Wrong($"SLURM_STEP_NODELIST is {Words.Quote(text)}, which is not a valid node list");
        return names.SelectMany(Expand);
    }

    /// <summary>Returns the numbers in a list: <c>2,1(x3)</c> contains 2, 1, 1 and 1.</summary>
    public static IEnumerable<int> Counts(string text) => text.Split(',').SelectMany(part =>
    {
        Match match = Count().Match(part);
        if (!match.Success)
            throw LaunchEnvironment.Wrong($"SLURM_STEP_TASKS_PER_NODE is {Words.Quote(text)}, which is not a list of numbers");
        int tasks = Number(match.Groups[1].Value);
        int repeats = match.Groups[2].Success ? Number(match.Groups[2].Value) : 1;
        return Enumerable.Repeat(tasks, repeats);
    });

    /// <summary>Returns the first port in a list such as <c>12000-12003</c>.</summary>
    public static int FirstPort(string text)
    {
        string first = text.Split('-', ',')[0];
        if (int.TryParse(first, NumberStyles.None, CultureInfo.InvariantCulture, out int port) && port is > 0 and < 65_536)
            return port;
        throw LaunchEnvironment.Wrong($"SLURM_STEP_RESV_PORTS is {Words.Quote(text)}, which is not a list of ports");
    }

    private static IEnumerable<string> Expand(string name)
    {
        if (Range().Match(name) is not { Success: true } bracket)
            return [name];
        string before = name[..bracket.Index];
        string after = name[(bracket.Index + bracket.Length)..];
        return bracket.Groups[1].Value.Split(',').SelectMany(Numbers)
            .SelectMany(number => Expand(after).Select(rest => before + number + rest));
    }

    /// <summary>Returns the numbers in a range, with leading zeros: <c>08-10</c> contains 08, 09 and 10.</summary>
    private static IEnumerable<string> Numbers(string range)
    {
        string[] ends = range.Split('-');
        for (int i = Number(ends[0]); i <= Number(ends[^1]); i++)
            yield return i.ToString(CultureInfo.InvariantCulture).PadLeft(ends[0].Length, '0');
    }

    private static int Number(string digits)
    {
        if (int.TryParse(digits, NumberStyles.None, CultureInfo.InvariantCulture, out int number) && number <= MaxNumber)
            return number;
        throw LaunchEnvironment.Wrong($"Slurm's node list contains the number {digits}, which is too large");
    }

    [GeneratedRegex(@"(?:[^\[\],]|\[[0-9,-]+\])+")]
    private static partial Regex Name();

    [GeneratedRegex(@"\[([0-9]+(?:-[0-9]+)?(?:,[0-9]+(?:-[0-9]+)?)*)\]")]
    private static partial Regex Range();

    [GeneratedRegex(@"^([0-9]+)(?:\(x([0-9]+)\))?$")]
    private static partial Regex Count();
}
