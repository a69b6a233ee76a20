using System.Collections.Concurrent;
using Dpwa.Monitoring;
using Microsoft.Extensions.Logging;

namespace Dpwa;

/// <summary>
/// Decides whether the first worker of a final merge may replace a saved model. A worker that returns after the end merges alone, just as
/// the only survivor does. The first must not overwrite the result, and the second must not lose its own.
/// </summary>
/// <param name="Worker">The name of the worker.</param>
/// <param name="IsMajority">Whether more than half of all workers have merged, so that no other merge can have more.</param>
/// <param name="MayBeLate">Whether the worker has met no peer, or peers have merged without it.</param>
/// <param name="Started">The start of the worker.</param>
/// <param name="Log">The log for a file that is kept.</param>
internal sealed record SaveClaim(string Worker, bool IsMajority, bool MayBeLate, DateTimeOffset Started, ILogger Log)
{
    private readonly ConcurrentDictionary<string, string> _chosen = new(StringComparer.Ordinal);

    public bool Saves => IsMajority || !MayBeLate;

    /// <summary>Returns the path to save to. It stays the same once this worker has written there.</summary>
    public string PathFor(string path) => _chosen.GetOrAdd(path, Choose);

    private string Choose(string path)
    {
        // A file from before this worker's start belongs to an earlier training, unless this worker has come late.
        string[] files = Directory.Exists(path) ? Directory.GetFiles(path) : File.Exists(path) ? [path] : [];
        if (IsMajority || !files.Any(file => MayBeLate || File.GetLastWriteTimeUtc(file) >= Started.UtcDateTime))
            return path;
        string whole = Path.TrimEndingDirectorySeparator(Path.GetFullPath(path));
        string beside = Directory.Exists(path) ? $"{whole}.{Worker}" : Path.ChangeExtension(whole, $"{Worker}{Path.GetExtension(whole)}");
        Log.SavesBeside(path, beside);
        return beside;
    }
}
