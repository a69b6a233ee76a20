using System.CommandLine;
using System.Net;
using System.Text.Json.Nodes;
using Dpwa.Cli.Dashboard;
using Dpwa.Cli.Output;
using Dpwa.Cli.Watch;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Commands;

/// <summary>The command <c>dpwa dashboard</c>, which shows the workers in a browser.</summary>
/// <remarks>
/// It passes each update of a <see cref="ClusterWatch"/> to a <see cref="DashboardServer"/>, until the user presses Ctrl-C.
/// </remarks>
internal sealed class DashboardCommand : DpwaCommand
{
    private readonly WatchTarget _target = new();
    private readonly Option<string> _listen = Value(
        "--listen", "ADDRESS",
        "IP address to listen on, or 0.0.0.0 for all interfaces. Unless it is a loopback address, the page requires an access token.",
        "127.0.0.1");
    private readonly Option<int> _port =
        Value("--port", "PORT", "Port to listen on; 0 picks a free port.", DashboardOptions.DefaultPort).AtLeast(0).AtMost(65_535);
    private readonly Option<string[]> _names =
        Value<string[]>("--name", "NAME,NAME", "Additional host names that browsers may use to open the page.");
    private readonly Option<string?> _data =
        Value<string?>("--data", "FILE", "SQLite file that stores the run history. [default: .dpwa/runs.db next to the configuration]");
    private readonly Option<double> _interval =
        Value("--interval", "SECONDS", "Time between updates.", 1.0).AtLeast(0.1).AtMostADay();
    private readonly Option<bool> _json = JsonOption("Print the URL as JSON.");

    public DashboardCommand()
        : base(
            "dashboard",
            "Monitor the workers in a browser and record the run history.",
            "dpwa dashboard",
            "dpwa dashboard token.txt --run lora-r16",
            "dpwa dashboard --config cluster.yaml --listen 0.0.0.0 --name gpu1.example")
    {
        _names.Validators.Add(result =>
        {
            IEnumerable<string> names = result.Tokens.SelectMany(token => token.Value.Split(',', StringSplitOptions.TrimEntries));
            foreach (string name in names.Where(name => Uri.CheckHostName(name) is UriHostNameType.Unknown))
                result.AddError($"--name must be a host name such as gpu1.example, not '{name}'.");
        });
        _target.AddTo(this);
        AddOptions(_listen, _port, _names, _data, _interval, _json);
    }

    protected override async Task<int> RunAsync(ParseResult arguments, CancellationToken ct)
    {
        var interval = TimeSpan.FromSeconds(arguments.GetValue(_interval));
        // With this timeout, a worker that stops answering is noticed within two updates.
        using WatchedRun run = await _target.OpenAsync(arguments, timeout: null, Math.Clamp(interval.TotalSeconds, 0.5, 2), ct);
        string? folder = arguments.GetResult(_target.Config) is { Implicit: false } ? Path.GetDirectoryName(run.Config) : null;
        string data = arguments.GetValue(_data) ?? Path.Combine(folder ?? "", ".dpwa", "runs.db");
        using var quit = new Quit(readsKeys: false, ct);
        var settings = new DashboardOptions
        {
            Title = run.Title,
            Workers = [.. run.Workers.Select(worker => worker.Name)],
            Data = data,
            Listen = Address(arguments.GetRequiredValue(_listen)),
            Port = arguments.GetValue(_port),
            Names = arguments.GetList(_names),
            Interval = interval.TotalSeconds,
        };
        await using DashboardServer server = await DashboardServer.StartAsync(settings, ct);
        if (arguments.GetValue(_json))
        {
            Json.PrintLine(new JsonObject { ["url"] = server.Address.OriginalString, ["data"] = data });
        }
        else
        {
            Console.Out.WriteLine($"The dashboard for {run.Title} is running at {server.Address}");
            Console.Out.WriteLine($"Runs are stored in {data}. Press Ctrl-C to stop the dashboard; the workers keep running.");
        }

        await server.WatchAsync(run.Watch.WatchAsync(interval, quit.Token), quit.Token);
        return ExitCode.Ok;
    }

    private static IPAddress Address(string text)
    {
        if (text is "localhost") return IPAddress.Loopback;
        if (IPAddress.TryParse(text, out IPAddress? address)) return address;
        throw new LaunchException($"--listen must be an IP address, such as 0.0.0.0 or 10.0.0.3, not '{text}'.");
    }
}
