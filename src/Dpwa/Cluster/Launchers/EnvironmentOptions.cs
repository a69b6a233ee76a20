using Dpwa.Configuration;

namespace Dpwa.Cluster.Launchers;

/// <summary>
/// The options of a training that a user can set in environment variables. Each is null if its variable is not set. The
/// adapters of both languages use them for the arguments that the program has not passed.
/// </summary>
/// <remarks>Reading an invalid value throws a <see cref="DpwaConfigurationException"/>.</remarks>
internal sealed class EnvironmentOptions(LaunchEnvironment here)
{
    /// <summary>The options in the environment of this process.</summary>
    public static EnvironmentOptions Current { get; } = new(new LaunchEnvironment());

    public bool? DivideData => Flag("DPWA_DIVIDE_DATA");

    public bool? DivideAccumulation => Flag("DPWA_DIVIDE_ACCUMULATION");

    public bool? IncludeFrozen => Flag("DPWA_INCLUDE_FROZEN");

    public string[]? Include => Patterns("DPWA_INCLUDE");

    public string[]? Exclude => Patterns("DPWA_EXCLUDE");

    public int? DdpRanks => PositiveNumber("DPWA_DDP_RANKS");

    public bool? ScaleLearningRate
    {
        get
        {
            bool? scales = Flag("DPWA_SCALE_LR");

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
        int? number = here.Number(variable);
        if (number == 0)
            throw LaunchEnvironment.Wrong($"{variable} must be at least 1, but is 0");
        return number;
    }

    private string[]? Patterns(string variable) =>
        here.Text(variable)?.Split(',', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries);
}
