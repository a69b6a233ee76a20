using Dpwa.Storage;

namespace Dpwa.Configuration;

/// <summary>Tells whether <c>dpwa run --estimate</c> has started this process, which must then save nothing and reach nobody.</summary>
internal static class TrialMode
{
    /// <summary>The environment variable that names the <see cref="Folder"/>.</summary>
    public const string Variable = "DPWA_TRIAL";

    /// <summary>The temporary folder of the trial, which its launcher deletes; null outside a trial.</summary>
    public static StateStore? Folder { get; } = Environment.GetEnvironmentVariable(Variable) is { Length: > 0 } path ? new(path) : null;

    public static bool IsOn => Folder is not null;
}
