using Dpwa.Configuration;

namespace Dpwa.Cli.Run;

/// <summary>The configuration file that <c>dpwa init</c> writes, with comments for users.</summary>
internal sealed record ConfigurationTemplate(int Workers, string Host, int FirstPort)
{
    public const int DefaultFirstPort = HostAndPort.DefaultPort;

    /// <summary>Only this machine can reach the workers.</summary>
    public const string DefaultHost = "127.0.0.1";

    /// <exception cref="LaunchException">A value is invalid.</exception>
    public string Render()
    {
        if (Workers < 1) throw new LaunchException($"The number of workers must be at least 1, not {Workers}.");
        long last = (long)FirstPort + Workers - 1;
        if (FirstPort < 1 || last > 65_535)
            throw new LaunchException($"Ports {FirstPort} to {last} are not all between 1 and 65535. Choose another --port.");
        if (Uri.CheckHostName(Host) is UriHostNameType.Unknown)
            throw new LaunchException($"'{Host}' is not a valid host name or IP address.");

        // IPv6 addresses contain colons, so they need quotes in YAML.
        string host = Uri.CheckHostName(Host) is UriHostNameType.IPv6 ? $"\"{Host}\"" : Host;
        int width = $"w{Workers},".Length;
        IEnumerable<string> workers = Enumerable.Range(0, Workers)
            .Select(i => $"  - {{ name: {$"w{i + 1},".PadRight(width)} host: {host}, port: {FirstPort + i} }}\n");

        return $$"""
            # Dpwa configuration. All workers read the same file.
            # Validate it with 'dpwa check', and start the workers with 'dpwa run -- COMMAND'.

            # The workers, in rank order, and the addresses at which their peers reach them.
            # For several machines, set each worker's host, copy this file to every machine, and start
            # 'dpwa run' on each one. It launches the workers whose host is that machine.
            # If a machine is behind NAT or in a container, add 'listen: 0.0.0.0' to its workers.
            workers:
            {{string.Concat(workers)}}
            # Without encryption, anyone who can reach a worker's port can read the model and join the run.
            # On a shared network, create a key with '(umask 077; openssl rand -hex 32 > cluster.key)' and uncomment:
            # cluster_key: {file: cluster.key}

            # The gossip method. With auto, workers average whole models (ad-psgd) while that takes less than a
            # training step. On slow links and for large models, they send only their largest changes (sparse).
            # See docs/methods.md for the alternatives.
            method: auto

            # The maximum rate at which each worker sends, in Mbit/s. By default, there is no limit.
            # max_upload: 100

            {{Default("timeout_ms")}}
            # See docs/configuration.md for all other keys.

            """.ReplaceLineEndings("\n");
    }

    /// <exception cref="LaunchException">The file exists and <paramref name="overwrite"/> is false, or it cannot be
    /// written.</exception>
    public void Write(string path, bool overwrite)
    {
        string text = Render();
        if (!overwrite && File.Exists(path))
            throw new LaunchException($"{path} already exists. Choose another name, or pass --force to overwrite it.");
        TextFile.Write(path, text);
    }

    private static string Default(string key)
    {
        Setting<DpwaOptions> setting = Settings.Table.All.First(setting => setting.Key == key);
        return $"# {setting.Meaning}\n# {setting.Key}: {setting.Write(new DpwaOptions())}\n";
    }
}
