using Dpwa.Tests.Shared;

namespace Dpwa.Tests.Configuration;

/// <summary>Configurations that several tests start from, and helpers that return their errors.</summary>
internal static class Configs
{
    /// <summary>The sample configuration of the Python library dpwa, unchanged.</summary>
    public static string Original => Repository.Read("examples/Cifar10/config.yaml");

    /// <summary>Line 1 of a file, for tests of a single key on line 2.</summary>
    public const string OneNode = "workers: [{name: w1, host: localhost, port: 45000}]\n";

    public static IReadOnlyList<ConfigurationError> ErrorsOf(string yaml) =>
        Assert.Throws<DpwaConfigurationException>(() => DpwaOptions.Parse(yaml)).Errors;

    /// <summary>Returns the only error, as it is printed.</summary>
    public static string ErrorOf(string yaml) => Assert.Single(ErrorsOf(yaml)).ToString();

    public static string RepositoryFile(params string[] path) => Path.Combine([Repository.Root, .. path]);
}
