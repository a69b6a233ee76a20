using Dpwa.Cli.Run;
using Dpwa.Configuration;
using Dpwa.Configuration.Launchers;
using Dpwa.Discovery;

namespace Dpwa.Cli;

/// <summary>Finds the workers of a run for the commands that only watch it, such as <c>dpwa status</c>.</summary>
internal static class RunningCluster
{
    /// <summary>Returns true if <c>dpwa run</c> has written a worker into the configuration of a token's run as its own.</summary>
    public static bool IsHere(WorkerAddress worker) => worker is { Listen: not null, ListenPort: not null };

    /// <summary>Returns a worker of a token's run with its address from here. That of a router often works only from outside.</summary>
    public static WorkerAddress FromHere(WorkerAddress worker) =>
        IsHere(worker) ? worker with { Host = "127.0.0.1", Port = worker.ListenPort!.Value } : worker;

    /// <summary>Returns the configuration of the newest run that a launcher has started in this folder, or null.</summary>
    public static string? ConfigOfLaunch() => LogDirectory.ConfigToShow(LogDirectory.DefaultPath) ?? PublishedConfig.Newest("");

    /// <summary>Returns the configuration to read if the user names none.</summary>
    /// <exception cref="LaunchException">There is none.</exception>
    public static string DefaultConfig() => ConfigOfLaunch() ?? ConfigurationFile.Find() ?? throw new LaunchException(
        $"No run is active in {Environment.CurrentDirectory}, and there is no {ConfigurationFile.Name}. "
            + "Change to the run's directory, pass --config, or create a configuration with 'dpwa init'.");

    /// <summary>
    /// Reads the configuration. If workers discover each other at run time, the result contains the workers that are
    /// running now.
    /// </summary>
    /// <param name="mayBeEmpty">true to return no workers if none is running or the file has only settings; false to throw.</param>
    /// <exception cref="DpwaConfigurationException">The file is missing or invalid.</exception>
    /// <exception cref="LaunchException">There is no run here, no worker is running, or the list of workers cannot be read.</exception>
    public static DpwaOptions Load(string path, bool mayBeEmpty = false)
    {
        DpwaOptions options = ConfigurationReader.Load(path, workers: [], prefersFile: true);
        if (options is { Workers: [], Discovery: null } && !mayBeEmpty)
        {
            throw new LaunchException($"{path} lists no workers. To watch a run, enter this command in the run's directory "
                + "while it is active, without --config, or pass its token.");
        }

        if (options.Discovery is not { } discovery) return options;
        if (discovery.Gossip is not null) return options with { Workers = [.. options.Workers.Select(FromHere)] };
        try
        {
            WorkerAddress[] workers = new FolderDiscovery(discovery.Folder!).Read();
            if (workers.Length == 0 && !mayBeEmpty)
                throw new LaunchException($"{path}: no running worker was found (discovery: {discovery}).");
            return options with { Workers = workers };
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new LaunchException($"{path}: cannot list the workers (discovery: {discovery}): {e.Message}.", e);
        }
    }
}
