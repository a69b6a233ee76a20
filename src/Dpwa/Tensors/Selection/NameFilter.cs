using System.IO.Enumeration;
using Dpwa.Configuration;

namespace Dpwa.Tensors.Selection;

/// <summary>
/// Selects tensors by patterns for their names. <c>*</c> matches any characters, including dots, and <c>?</c> matches
/// one.
/// </summary>
/// <param name="include">The tensors to exchange; all if there are no patterns.</param>
/// <param name="exclude">The tensors to leave out, even if they are included.</param>
internal sealed class NameFilter(IReadOnlyList<string> include, IReadOnlyList<string> exclude)
{
    public bool Accepts(string name)
    {
        if (exclude.Any(pattern => Matches(pattern, name)))
            return false;
        return include.Count == 0 || include.Any(pattern => Matches(pattern, name));
    }

    /// <summary>
    /// Returns true if an include pattern names a tensor: it matches, and does not end with <c>*</c>. So <c>codes</c> and
    /// <c>*.codes</c> name a buffer, while <c>*</c> and <c>encoder.*</c> do not.
    /// </summary>
    public bool Names(string name) => include.Any(p => !p.EndsWith('*') && Matches(p, name));

    /// <summary>
    /// Rejects a glob that matches no name, and filters that select nothing: both are usually typing errors.
    /// </summary>
    /// <param name="names">The names of the tensors that can be exchanged.</param>
    /// <param name="ownBuffers">
    /// The names of local buffers, which are never averaged. Excluding them is allowed but has no effect.
    /// </param>
    /// <param name="frozen">The names of frozen parameters, which may be excluded too.</param>
    /// <exception cref="DpwaConfigurationException">Lists every such glob and the names that the model has.</exception>
    public void ThrowIfUseless(IReadOnlyList<string> names, IReadOnlyList<string> ownBuffers, IReadOnlyList<string> frozen)
    {
        var errors = new List<ConfigurationError>();
        Check("Include", include, names);
        Check("Exclude", exclude, [.. names, .. ownBuffers, .. frozen]);
        if (errors.Count == 0 && !names.Any(Accepts))
            errors.Add(new ConfigurationError(File: null, Line: 0, Column: 0,
                $"The include and exclude patterns leave no tensor to exchange. The model has: {Words.List(names)}."));
        if (errors.Count != 0)
            throw new DpwaConfigurationException(errors);

        void Check(string side, IReadOnlyList<string> patterns, IReadOnlyList<string> all)
        {
            foreach (string pattern in patterns.Where(p => !all.Any(n => Matches(p, n))))
            {
                string problem = ownBuffers.FirstOrDefault(n => Matches(pattern, n)) is { } buffer
                    ? $"matches only buffers that are not averaged, such as '{buffer}'. A buffer is averaged only if it has a "
                        + "floating-point type, and the pattern does not end with '*'"
                    : $"matches no tensor of the model. It has: {Words.List(names)}";
                errors.Add(new ConfigurationError(File: null, Line: 0, Column: 0, $"{side} '{pattern}' {problem}."));
            }
        }
    }

    private static bool Matches(string pattern, string name) => FileSystemName.MatchesSimpleExpression(pattern, name, ignoreCase: false);
}
