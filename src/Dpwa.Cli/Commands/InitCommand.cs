using System.CommandLine;
using System.Text.Json.Nodes;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Commands;

internal sealed class InitCommand : DpwaCommand
{
    private readonly Option<string> _path = Config("The file to write.");
    private readonly Option<int?> _workers = Value<int?>("--workers", "N", "The number of workers. [default: one per core]").AtLeast(1);
    private readonly Option<string> _host = Value("--host", "HOST", "The host of the workers.", ConfigurationTemplate.DefaultHost);
    private readonly Option<int> _port =
        Value("--port", "PORT", "The port of the first worker. The others get the ports after it.", ConfigurationTemplate.DefaultFirstPort);
    private readonly Option<bool> _force = Flag("--force", "Overwrite the file if it exists.");
    private readonly Option<bool> _json = JsonOption();

    public InitCommand()
        : base(
            "init",
            "Writes a commented configuration with one worker per core.",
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
            Console.Out.WriteLine($"Wrote {path}: {Screen.Plural(workers, "worker")} on {template.Host}, first port {template.FirstPort}.");
            Console.Out.WriteLine($"Next:  dpwa check{config}");
            Console.Out.WriteLine($"       dpwa run{config} -- COMMAND");
            Console.Out.WriteLine("Workers find their name in DPWA_NAME and this file in DPWA_CONFIG. "
                + "COMMAND may also contain {name} and {config}.");
        }

        return Task.FromResult(ExitCode.Ok);
    }
}
