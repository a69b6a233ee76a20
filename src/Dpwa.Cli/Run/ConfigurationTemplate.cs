using Dpwa.Configuration;

namespace Dpwa.Cli.Run;

/// <summary>The configuration file that <c>dpwa init</c> writes, with comments for users.</summary>
internal sealed record ConfigurationTemplate(int Workers, string Host, int FirstPort)
{
    /// <summary>Below the range that systems use for outgoing connections.</summary>
    public const int DefaultFirstPort = 23_700;

    /// <summary>Only this machine can reach the workers.</summary>
    public const string DefaultHost = "127.0.0.1";

    /// <exception cref="LaunchException">A value is invalid.</exception>
    public string Render()
    {
        if (Workers < 1) throw new LaunchException($"{Workers} workers are too few: at least 1.");
        long last = (long)FirstPort + Workers - 1;
        if (FirstPort < 1 || last > 65_535)
            throw new LaunchException($"The ports {FirstPort} to {last} are not all between 1 and 65535: choose another first port.");
        if (Uri.CheckHostName(Host) is UriHostNameType.Unknown) throw new LaunchException($"'{Host}' is not a host name or an address.");

        // IPv6 addresses contain colons, so they need quotes in YAML.
        string host = Uri.CheckHostName(Host) is UriHostNameType.IPv6 ? $"\"{Host}\"" : Host;
        int width = $"w{Workers},".Length;
        IEnumerable<string> nodes = Enumerable.Range(0, Workers)
            .Select(i => $"  - {{ name: {$"w{i + 1},".PadRight(width)} host: {host}, port: {FirstPort + i} }}\n");

        return $$"""
            # Dpwa: every worker trains its own model and averages it with a random peer in the background.
            # All workers read the same file; each one is told its name.
            # 'dpwa check' tells whether the file is valid, 'dpwa run -- COMMAND' starts the workers on this machine.

            # host and port: where peers reach the worker. For several machines, give each worker the name or the address of its machine,
            # copy the file to all of them and start 'dpwa run' on each: it starts the workers whose host is that machine.
            # If a machine does not have that address itself (behind NAT, in a container), add listen: 0.0.0.0 to its workers.
            workers:
            {{string.Concat(nodes)}}
            # Without encryption, anyone who can reach a worker's port can read the model and join the cluster. Where others can reach
            # the ports, let all workers share a secret ('dpwa cert --cluster-key cluster.key' makes one), or give them certificates (tls).
            # cluster_key: {file: cluster.key}

            # Gossip averaging: no worker waits for another one, and slow or stopped workers hold nobody back.
            # docs/methods.md has the other methods, and says what each is good for.
            method: ad-psgd

            {{Default("codec")}}
            {{Default("timeout_ms")}}
            # All other keys have good defaults: see docs/configuration.md.

            """.ReplaceLineEndings("\n");
    }

    /// <exception cref="LaunchException">The file exists and <paramref name="overwrite"/> is false, or it cannot be
    /// written.</exception>
    public void Write(string path, bool overwrite)
    {
        string text = Render();
        if (!overwrite && File.Exists(path))
            throw new LaunchException($"{path} already exists. Choose another name, or overwrite it with --force.");
        TextFile.Write(path, text);
    }

    private static string Default(string key)
    {
        Setting<DpwaOptions> setting = Settings.Table.All.First(setting => setting.Key == key);
        return $"# {setting.Meaning}\n# {setting.Key}: {setting.Write(new DpwaOptions())}\n";
    }
}
