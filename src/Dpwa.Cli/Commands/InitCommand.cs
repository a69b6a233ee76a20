using System.CommandLine;
using System.Text.Json.Nodes;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Commands;

internal sealed class InitCommand : DpwaCommand
{
    private readonly Option<string> _path = Config("Configuration file to create.");
    private readonly Option<int?> _workers = Value<int?>("--workers", "N", "Number of workers. [default: one per CPU]").AtLeast(1);
    private readonly Option<string> _host =
        Value("--host", "HOST", "Host name or IP address of the workers.", ConfigurationTemplate.DefaultHost);
    private readonly Option<int> _port =
        Value("--port", "PORT", "Port of the first worker. The others use consecutive ports.", ConfigurationTemplate.DefaultFirstPort);
    private readonly Option<bool> _force = Flag("--force", "Overwrite the file if it exists.");
    private readonly Option<bool> _json = JsonOption();

    public InitCommand()
        : base(
            "init",
            "Create a configuration file.",
            "dpwa init",
            "dpwa init --config cluster.yaml --workers 4 --host trainer1 --port 24000")
    {
        AddOptions(_path, _workers, _host, _port, _force, _json);
    }

    protected override Task<int> RunAsync(ParseResult arguments, CancellationToken ct)
    {
        string path = arguments.GetRequiredValue(_path);
        int workers = arguments.GetValue(_workers) ?? Environment.ProcessorCount;
        var template = new ConfigurationTemplate(workers, arguments.GetRequiredValue(_host), arguments.GetRequiredValue(_port));
        template.Write(path, arguments.GetValue(_force));
        if (arguments.GetValue(_json))
        {
            Json.Print(new JsonObject
            {
                ["config"] = Path.GetFullPath(path),
                ["workers"] = template.Workers,
                ["host"] = template.Host,
                ["firstPort"] = template.FirstPort,
            });
        }
        else
        {
            string config = RunPlan.ConfigOption(path);
            string ports = workers == 1 ? $"port {template.FirstPort}" : $"ports {template.FirstPort}-{template.FirstPort + workers - 1}";
            Console.Out.WriteLine($"Created {path} with {Screen.Plural(workers, "worker")} on {template.Host}, {ports}.");
            Screen.PrintNextSteps([$"Check the configuration:  dpwa check{config}", .. StepsToStart(config)]);
        }

        return Task.FromResult(ExitCode.Ok);
    }

    /// <summary>A C# project is built first, because with 'dotnet run' all workers would build it at the same time.</summary>
    private static string[] StepsToStart(string config)
    {
        const string build = "Build the program:        dotnet build -c Release -o out";
        string run = $"Start the workers:        dpwa run{config} --";
        return Directory.GetFiles(".", "*.csproj", new EnumerationOptions { IgnoreInaccessible = true }) is [string project]
            ? [build, $"{run} dotnet out/{Path.GetFileNameWithoutExtension(project)}.dll"]
            : [$"{run} python train.py"];
    }
}
