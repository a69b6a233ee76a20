namespace Dpwa.Configuration;

/// <summary>A position in a configuration. The default value means none, as for options set in code.</summary>
/// <param name="File">The file, or null if the text does not come from one.</param>
/// <param name="Line">The line, from 1; 0 if unknown.</param>
/// <param name="Column">The column, from 1; 0 if unknown.</param>
internal readonly record struct SourceLocation(string? File, int Line, int Column)
{
    public override string ToString() => File is null ? $"line {Line}, column {Column}" : $"{File}:{Line}:{Column}";
}

/// <summary>Collects errors, so that the user sees all of them at once.</summary>
internal sealed class ErrorList
{
    // A 1 MiB file can have half a million errors, so keep only the first ones.
    private const int Max = 100;

    private readonly List<ConfigurationError> errors = [];
    private int dropped;

    public void Add(SourceLocation location, string message)
    {
        if (errors.Count < Max)
            errors.Add(new(location.File, location.Line, location.Column, message));
        else
            dropped++;
    }

    public void ThrowIfAny()
    {
        if (errors.Count == 0)
            return;

        // The checks do not run in the order of the file.
        List<ConfigurationError> sorted = [.. errors.OrderBy(e => e.Line).ThenBy(e => e.Column)];
        if (dropped > 0)
            sorted.Add(new(sorted[0].File, 0, 0, $"{dropped} more errors are not shown"));
        throw new DpwaConfigurationException(sorted);
    }

    /// <summary>Returns an exception for an error that stops the reading of the configuration.</summary>
    public static DpwaConfigurationException Fatal(SourceLocation location, string message) =>
        new([new(location.File, location.Line, location.Column, message)]);
}
