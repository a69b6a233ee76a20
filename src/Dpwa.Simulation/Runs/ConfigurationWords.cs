using Dpwa.Configuration;

namespace Dpwa.Simulation.Runs;

/// <summary>
/// Creates a configuration from command-line arguments. They are parsed as YAML, so that keys and errors match those of a
/// file.
/// </summary>
internal sealed class ConfigurationWords(IReadOnlyList<WorkerAddress> workers)
{
    // Keys that only their own options may set, and keys that must not be set twice.
    private static readonly string[] OnlyByOption = ["seed", "workers"], ByOptionToo = ["method", "topology"];

    // Simulated workers know each other, and their network is simulated too.
    private static readonly string[] WithoutEffect = ["discovery", "transport", "cluster_key", "tls", "cluster"];

    private readonly List<(string Word, string Key, string Value)> _lines = [];

    public void Add(string word, string key, string value) => _lines.Add((word, key, value));

    /// <summary>Adds <c>key=value</c>. A key that an option has set cannot be set again.</summary>
    /// <exception cref="DpwaConfigurationException">The text is invalid, or an option sets this key.</exception>
    public void Add(string word, string pair)
    {
        int equals = pair.IndexOf('=', StringComparison.Ordinal);
        if (equals <= 0 || pair.AsSpan().ContainsAny('\n', '\r'))
            throw Wrong(word, "expected a configuration key and a value, such as fetch_probability=0.5");
        string key = pair[..equals].Trim();
        if (OnlyByOption.FirstOrDefault(name => name == YamlEntry.Canonical(key)) is { } option)
            throw Wrong(word, $"use the option --{option}, which applies to all simulations");
        if (WithoutEffect.Contains(key))
            throw Wrong(word, $"{key} has no effect in a simulation; remove it");
        if (ByOptionToo.Contains(key)
            && _lines.Exists(line => line.Key == key && line.Word.StartsWith($"--{key} ", StringComparison.Ordinal)))
            throw Wrong(word, $"both this and --{key} set the {key}; remove one of them");
        Add(word, key, pair[(equals + 1)..].Trim());
    }

    /// <summary>Returns true if a key has this value.</summary>
    public bool Has(string key, string value) => _lines.Exists(line => line.Key == key && line.Value == value);

    /// <exception cref="DpwaConfigurationException">The configuration is invalid. Each error refers to the word that caused it.</exception>
    public DpwaOptions Parse()
    {
        string yaml = _lines.Count == 0 ? "{}" : string.Join('\n', _lines.Select(line => $"{line.Key}: {line.Value}"));
        try
        {
            return ConfigurationReader.Parse(yaml, file: null, workers);
        }
        catch (DpwaConfigurationException e)
        {
            throw new DpwaConfigurationException([
                .. e.Errors.Select(error => new ConfigurationError(
                    error.Line > 0 && error.Line <= _lines.Count ? _lines[error.Line - 1].Word : null, 0, 0, error.Message)),
            ]);
        }
    }

    private static DpwaConfigurationException Wrong(string word, string what) => new([new(word, 0, 0, what)]);
}
