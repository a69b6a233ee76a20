using Dpwa.Configuration;
using Dpwa.Ranks;
using Dpwa.Relays.Store;
using Dpwa.Storage;

namespace Dpwa.Relays.Service;

/// <summary>The files of a cluster's runs in a relay's folder.</summary>
/// <remarks>
/// The run without a name has its files in the folder itself, and every other run in a subfolder. The files are named after the
/// cluster, which stays the same when the key is rotated. A run is deleted by deleting its files, so this class caches nothing.
/// </remarks>
/// <param name="path">The folder.</param>
/// <param name="cluster">See <see cref="JoinToken.Cluster"/>.</param>
internal sealed class RelayFolder(string path, string cluster)
{
    /// <summary>The names of the runs that have files, in alphabetical order.</summary>
    public IEnumerable<string> Runs => PossibleRuns(path).Where(Has);

    /// <summary>Returns the clusters that have a model in a folder.</summary>
    public static string[] ClustersIn(string path)
    {
        HashSet<string> clusters = [];
        foreach (string run in PossibleRuns(path))
        {
            BestEffort.Run(() =>
            {
                foreach (string model in Directory.EnumerateFiles(Path.Combine(path, run), "*.safetensors"))
                    clusters.Add(Path.GetFileName(model).Split('.')[0]);
            });
        }

        return [.. clusters.Where(JoinToken.IsCluster)];
    }

    public KeptFile ModelOf(string run) => new(PathOf(run, "safetensors"));

    /// <summary>Returns the path of a run's <see cref="EndFile"/>.</summary>
    public string EndOf(string run) => PathOf(run, "end");

    public GenerationFile GenerationOf(string run) => new(PathOf(run, "id"));

    public bool Has(string run) => ModelOf(run) is { Exists: true } or { IsLost: true } || File.Exists(EndOf(run));

    /// <summary>Returns the size of a run's files in bytes, including damaged ones that were set aside.</summary>
    public long SizeOf(string run)
    {
        long bytes = 0;
        BestEffort.Run(() => bytes = new DirectoryInfo(Path.Combine(path, run)).EnumerateFiles($"{cluster}.*").Sum(file => file.Length));
        return bytes;
    }

    private static string[] PossibleRuns(string path)
    {
        string[] subfolders = [];
        BestEffort.Run(() => subfolders = [.. new DirectoryInfo(path).EnumerateDirectories().Select(folder => folder.Name)]);
        return ["", .. subfolders.Where(name => TextRules.Run(name) is null).Order(StringComparer.Ordinal)];
    }

    private string PathOf(string run, string extension) => Path.GetFullPath(Path.Combine(path, run, $"{cluster}.{extension}"));
}
