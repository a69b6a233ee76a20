using Dpwa.Tests.Shared;

namespace Dpwa.Tests.Configuration;

/// <summary>Configurations that several tests start from, and helpers that return their errors.</summary>
internal static class Configs
{
    /// <summary>The file samples/config.yaml of the Python library dpwa, unchanged.</summary>
    public const string Original = """
        # Sample configuration file for a multi-core machine
        # Each worker is running on a seperate core
        ---
        - nodes:
          - {name: w1, host: localhost, port: 45000}
          - {name: w2, host: localhost, port: 45001}
          - {name: w3, host: localhost, port: 45002}
          - {name: w4, host: localhost, port: 45003}

        # The probability of initiating a fetch parameter request
        - fetch_probability: 1

        # The timeout value is used for flow-control
        - timeout_ms: 2500

        # Choose interpolation method: clock, loss or constant
        - interpolation: constant

        # Diverge models when loss is reaching the value specified here (use 0 to disable)
        - divergence_threshold: 0.2

        # Individual interpolation methods configuration:

        - constant: { value: 0.5 }

        - clock: 0

        - loss: 0

        """;

    /// <summary>Line 1 of a file, for tests of a single key on line 2.</summary>
    public const string OneNode = "workers: [{name: w1, host: localhost, port: 45000}]\n";

    public static IReadOnlyList<ConfigurationError> ErrorsOf(string yaml) =>
        Assert.Throws<DpwaConfigurationException>(() => DpwaOptions.Parse(yaml)).Errors;

    /// <summary>Returns the only error, as it is printed.</summary>
    public static string ErrorOf(string yaml) => Assert.Single(ErrorsOf(yaml)).ToString();

    public static string RepositoryFile(params string[] path) => Path.Combine([Repository.Root, .. path]);
}
