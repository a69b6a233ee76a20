using System.Globalization;

namespace Dpwa.Configuration.Launchers;

/// <summary>
/// The options of a training that a user can set in environment variables. Each is null if its variable is not set. The
/// adapters of both languages use them for the arguments that the program has not passed.
/// </summary>
/// <remarks>Reading an invalid value throws a <see cref="DpwaConfigurationException"/>.</remarks>
internal sealed class EnvironmentOptions(LaunchEnvironment here)
{
    private const string DivideDataVariable = "DPWA_DIVIDE_DATA";
    private const string DivideAccumulationVariable = "DPWA_DIVIDE_ACCUMULATION";
    private const string IncludeFrozenVariable = "DPWA_INCLUDE_FROZEN";
    private const string IncludeVariable = "DPWA_INCLUDE";
    private const string ExcludeVariable = "DPWA_EXCLUDE";
    private const string DdpRanksVariable = "DPWA_DDP_RANKS";
    private const string ScaleLrVariable = "DPWA_SCALE_LR";

    private static readonly string[] Variables =
    [
        DivideDataVariable, DivideAccumulationVariable, IncludeFrozenVariable, IncludeVariable,
        ExcludeVariable, DdpRanksVariable, ScaleLrVariable,
    ];

    /// <summary>The options in the environment of this process.</summary>
    public static EnvironmentOptions Current { get; } = new(new LaunchEnvironment());

    /// <summary>The variables that are set, with their unparsed values.</summary>
    public IEnumerable<(string Name, string Value)> Assignments
    {
        get
        {
            foreach (string variable in Variables)
            {
                if (here.Text(variable) is { } value)
                    yield return (variable, value);
            }
        }
    }

    public bool? DivideData => Flag(DivideDataVariable);

    public bool? DivideAccumulation => Flag(DivideAccumulationVariable);

    public bool? IncludeFrozen => Flag(IncludeFrozenVariable);

    public string[]? Include => Patterns(IncludeVariable);

    public string[]? Exclude => Patterns(ExcludeVariable);

    public int? DdpRanks => PositiveNumber(DdpRanksVariable);

    public bool? ScaleLearningRate
    {
        get
        {
            bool? scales = Flag(ScaleLrVariable);

            // 'dpwa run --lr-factor' asks for scaling, and the command line takes precedence over the environment.
            if (scales is false && SettingOverrides.Read(here).LrFactor is not null)
                return null;
            return scales;
        }
    }

    private bool? Flag(string variable)
    {
        string? text = here.Text(variable);
        return text?.ToUpperInvariant() switch
        {
            null => null,
            "1" or "TRUE" => true,
            "0" or "FALSE" => false,
            _ => throw LaunchEnvironment.Wrong($"{variable} must be 0 or 1, but is {Words.Quote(text)}"),
        };
    }

    private int? PositiveNumber(string variable)
    {
        if (here.Text(variable) is not { } text)
            return null;
        if (!int.TryParse(text, CultureInfo.InvariantCulture, out int number) || number < 1)
            throw LaunchEnvironment.Wrong($"{variable} must be a positive integer, but is {Words.Quote(text)}");
        return number;
    }

    private string[]? Patterns(string variable) =>
        here.Text(variable)?.Split(',', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries);
}
