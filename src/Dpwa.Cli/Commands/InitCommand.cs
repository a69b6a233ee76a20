using System.CommandLine;
using System.Text;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run;
using Dpwa.Configuration;
using Dpwa.Storage;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Commands;

/// <summary>The command <c>dpwa init</c>, which writes a first configuration.</summary>
/// <remarks>
/// The file comes from a text template, so that it can explain its settings in comments.
/// </remarks>
internal sealed class InitCommand : DpwaCommand
{
    private readonly Option<string?> _path = Config("Configuration file to create.");
    private readonly Option<int?> _workers = Value<int?>("--workers", "N", "Number of workers. [default: one per CPU]").AtLeast(1);
    private readonly Option<string> _host =
        Value("--host", "HOST", "Host name or IP address of the workers.", "127.0.0.1");
    private readonly Option<int> _port =
        Value("--port", "PORT", "Port of the first worker. The others use consecutive ports.", HostAndPort.DefaultPort);
    private readonly Option<bool> _force = Flag("--force", "Overwrite the file if it exists.");

    public InitCommand()
        : base(
            "init",
            "Create a configuration file.",
            "dpwa init",
            "dpwa init --config cluster.yaml --workers 4 --host trainer1 --port 24000")
    {
        AddOptions(_path, _workers, _host, _port, _force);
    }

    protected override Task<int> RunAsync(ParseResult arguments, CancellationToken ct)
    {
        string path = arguments.GetValue(_path) ?? ConfigurationFile.Find() ?? ConfigurationFile.Name;
        int workers = arguments.GetValue(_workers) ?? Environment.ProcessorCount;
        string host = arguments.GetRequiredValue(_host);
        int port = arguments.GetRequiredValue(_port);
        string text = Render(workers, host, port);
        if (!arguments.GetValue(_force) && File.Exists(path))
            throw new LaunchException($"{path} already exists. Choose another name, or pass --force to overwrite it.");
        try
        {
            DurableFile.Write(path, Encoding.UTF8.GetBytes(text));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new LaunchException($"Cannot write {path}: {e.Message}", e);
        }

        string config = LaunchPlan.ConfigOption(path);
        string ports = workers == 1 ? $"port {port}" : $"ports {port}-{port + workers - 1}";
        Console.Out.WriteLine($"Created {path} with {Screen.Plural(workers, "worker")} on {host}, {ports}.");
        Screen.PrintNextSteps([$"Check the configuration:  dpwa check{config}", .. StepsToStart(config)]);
        return Task.FromResult(ExitCode.Ok);
    }

    /// <summary>Returns a configuration with comments for users, in which the workers have consecutive ports.</summary>
    /// <exception cref="LaunchException">A value is invalid.</exception>
    internal static string Render(int count, string host, int port)
    {
        long last = (long)port + count - 1;
        if (port < 1 || last > 65_535)
            throw new LaunchException($"Ports {port} to {last} are not all between 1 and 65535. Choose another --port.");
        if (Uri.CheckHostName(host) is UriHostNameType.Unknown)
            throw new LaunchException($"'{host}' is not a valid host name or IP address.");

        // IPv6 addresses contain colons, so they need quotes in YAML.
        string quoted = Uri.CheckHostName(host) is UriHostNameType.IPv6 ? $"\"{host}\"" : host;
        int width = $"w{count},".Length;
        IEnumerable<string> workers = Enumerable.Range(0, count)
            .Select(i => $"  - {{ name: {$"w{i + 1},".PadRight(width)} host: {quoted}, port: {port + i} }}\n");

        return $$"""
            # Dpwa configuration. All workers read the same file.
            # Validate it with 'dpwa check', and start the workers with 'dpwa run PROGRAM'.

            # The workers, in rank order, and the addresses at which their peers reach them.
            # For several machines, set each worker's host, copy this file and your key ~/.dpwa.key to every machine,
            # and start 'dpwa run' on each one. It launches the workers whose host is that machine.
            # If a machine is behind NAT or in a container, add 'listen: 0.0.0.0' to its workers.
            workers:
            {{string.Concat(workers)}}
            # The gossip method. With auto, workers on several machines send only their largest changes (sparse). On one machine, they
            # average whole models (ad-psgd) if these are below 50 MB.
            # See docs/concepts/methods.md for the alternatives.
            method: auto

            # The maximum rate at which each worker sends, in Mbit/s. By default, there is no limit.
            # max_upload: 100

            # See docs/reference/configuration.md for all other keys.

            """.ReplaceLineEndings("\n");
    }

    /// <summary>A C# project is built first, because with 'dotnet run' all workers would build it at the same time.</summary>
    private static string[] StepsToStart(string config)
    {
        const string build = "Build the program:        dotnet build -c Release -o out";
        string run = $"Start the workers:        dpwa run{config}";
        return Directory.GetFiles(".", "*.csproj", new EnumerationOptions { IgnoreInaccessible = true }) is [string project]
            ? [build, $"{run} out/{Path.GetFileNameWithoutExtension(project)}.dll"]
            : [$"{run} train.py"];
    }
}
