using System.CommandLine;
using System.CommandLine.Parsing;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Estimate;

/// <summary>The options of <c>dpwa run</c> for an estimate.</summary>
internal sealed class EstimateOptions
{
    private readonly Option<bool> _estimate = Flag(
        "--estimate", "Measure a few steps of one process, and predict a run on --workers machines (default: 4). Saves nothing.");
    private readonly Option<double?> _perHour =
        Value<double?>("--price", "X", "With --estimate, the price of one machine for an hour.").AtLeast(0).AtMost(1e9);
    private readonly Option<double?> _perGigabyte =
        Value<double?>("--price-per-gb", "X", "With --estimate, the price of a gigabyte of upload.").AtLeast(0).AtMost(1e9);

    public Option[] All => [_estimate, _perHour, _perGigabyte];

    public bool IsOn(SymbolResult result) => result.GetValue(_estimate);

    /// <summary>Returns what is wrong with a combination of options, or null.</summary>
    public string? Problem(CommandResult result)
    {
        Option[] prices = [_perHour, _perGigabyte];
        Option? given = prices.FirstOrDefault(option => result.GetResult(option) is { Implicit: false });
        return given is null || IsOn(result) ? null : $"{given.Name} requires --estimate.";
    }

    public Prices Prices(ParseResult arguments) => new(arguments.GetValue(_perHour), arguments.GetValue(_perGigabyte));
}
