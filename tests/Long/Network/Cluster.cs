using System.Diagnostics;
using System.Net;
using System.Text.Json;
using Dpwa.Cli.Run.Workers;
using Dpwa.Cli.Tests.Support;
using Dpwa.Tests.Shared;
using Dpwa.Transport.Sockets;

namespace Dpwa.Long.Tests.Network;

/// <summary>A cluster of real processes, w1 … wN, on this machine, and their output.</summary>
internal sealed class Cluster : IAsyncDisposable
{
    /// <summary>
    /// The timeout for tests in which nothing should time out. It applies to the first answer of a peer; later ones
    /// must arrive within about a second.
    /// </summary>
    public const int NoTimeout = 60_000;

    private readonly TemporaryFolder _folder = new();
    private readonly Dictionary<string, Lines<string>> _output = [];
    private readonly Lines<LaunchEvent> _happened = new();
    private readonly List<(WorkerGroup Group, Task Running)> _groups = [];
    private readonly string _config;
    private readonly int _port;
    private readonly Machines? _machines;
    private readonly string[] _arguments;

    /// <param name="nodes">The number of workers.</param>
    /// <param name="timeoutMilliseconds">The configuration's <c>timeout_ms</c>.</param>
    /// <param name="settings">More lines for the configuration.</param>
    /// <param name="machines">The machines of the workers; null if they share this one.</param>
    /// <param name="arguments">The program's arguments, which select its mode.</param>
    public Cluster(
        int nodes,
        int timeoutMilliseconds = NoTimeout,
        string settings = "",
        Machines? machines = null,
        string[]? arguments = null)
    {
        (_machines, _arguments) = (machines, arguments ?? []);
        _port = FreePorts.FindRange(IPAddress.Loopback, nodes);
        Names = [.. Enumerable.Range(1, nodes).Select(n => $"w{n}")];
        foreach (string name in Names) _output[name] = new();
        IEnumerable<string> lines = Names.Select(name =>
            $"  - {{name: {name}, host: {(machines is null ? "127.0.0.1" : Machines.AddressOf(name))}, port: {PortOf(name)}}}\n");

        // The tests compare the values of a model with each other, and a difference is rounded at random.
        _config = _folder.Write(
            "dpwa.yaml", $"nodes:\n{string.Concat(lines)}timeout_ms: {timeoutMilliseconds}\n{settings}\n");
    }

    public IReadOnlyList<string> Names { get; }

    /// <summary>Starts these workers, or all if no name is given, like one <c>dpwa run</c>.</summary>
    public void Start(params string[] names)
    {
        var group = new WorkerGroup([.. (names.Length > 0 ? names : Names).Select(Spec)], Happened);
        _groups.Add((group, group.RunAsync()));
    }

    /// <summary>Runs <c>dpwa check</c> on the machine of a worker. Returns its exit code and its report.</summary>
    public async Task<(int ExitCode, JsonElement Report)> CheckAsync(string at)
    {
        string[] machine = _machines is null ? [] : ["ip", "netns", "exec", _machines.NamespaceOf(at)];
        string[] command =
        [.. machine, "dotnet", Path.Combine(AppContext.BaseDirectory, "Dpwa.Cli.dll"), "check", "--config", _config, "--json"];
        using Process check = Process.Start(
            new ProcessStartInfo(command[0], command[1..]) { UseShellExecute = false, RedirectStandardOutput = true })!;
        string text = await check.StandardOutput.ReadToEndAsync(TestContext.Current.CancellationToken);
        await check.WaitForExitAsync(TestContext.Current.CancellationToken);
        return (check.ExitCode, JsonDocument.Parse(text).RootElement);
    }

    /// <summary>Returns how many times a worker was started.</summary>
    public int Starts(string name) => _happened.All.OfType<WorkerStarted>().Count(start => start.Worker == name);

    /// <summary>Returns the number of lines in which a worker reports that a peer timed out.</summary>
    public int TimeOutsOf(string name) => _output[name].All.Count(line => line.Contains("TimedOut"));

    /// <summary>Starts all workers and waits until each has averaged with every other one.</summary>
    public async Task MeetAsync()
    {
        Start();
        await AverageAsync([.. Names]);
    }

    /// <summary>Sends a signal to the current process of a worker.</summary>
    public Task SignalAsync(string name, string signal) => Signals.SendAsync(signal, ProcessOf(name));

    /// <summary>Returns the ID of a worker's current process, or of its last one.</summary>
    public int ProcessOf(string name) => _happened.All.OfType<WorkerStarted>().Last(start => start.Worker == name).ProcessId;

    public int PortOf(string name) => _port + Names.ToList().IndexOf(name);

    /// <summary>Returns all lines that a worker has printed.</summary>
    public IReadOnlyList<string> OutputOf(string name) => _output[name].All;

    /// <summary>
    /// Waits until a worker's process has exited, and returns its exit code. <paramref name="life"/> is 1 for its first
    /// process, 2 for the one after a restart, and so on.
    /// </summary>
    public async Task<int> ExitAsync(string name, int life = 1)
    {
        int ended = 0;
        return (
            (WorkerExited)await _happened.FirstAsync(what => what is WorkerExited exited && exited.Worker == name && ++ended == life)
        ).ExitCode;
    }

    /// <summary>Follows the output of a worker from the next line on.</summary>
    public Listener Listen(string name) => new(_output[name]);

    /// <summary>Waits until each of these workers has averaged with every other one, from now on.</summary>
    public Task AverageAsync(params string[] names) =>
        Task.WhenAll(names.SelectMany(name => names.Where(other => other != name).Select(other => Listen(name).AveragedWithAsync(other))));

    public async ValueTask DisposeAsync()
    {
        foreach ((WorkerGroup? group, Task? running) in _groups)
        {
            group.Kill();
            await running;
            group.Dispose();
        }

        // If the test hung, the last lines of each worker help to find out why.
        if (TestContext.Current.CancellationToken.IsCancellationRequested)
        {
            foreach ((string? name, Lines<string>? output) in _output)
                TestContext.Current.TestOutputHelper?.WriteLine($"{name}: {string.Join($"\n{name}: ", output.All.TakeLast(30))}");
        }

        _folder.Dispose();
    }

    private WorkerSpec Spec(string name)
    {
        string[] machine = _machines is null ? [] : ["ip", "netns", "exec", _machines.NamespaceOf(name)];
        return new(
            name, [.. machine, "dotnet", DpwaProcess.Worker, .. _arguments], new() { ["DPWA_NAME"] = name, ["DPWA_CONFIG"] = _config });
    }

    private void Happened(LaunchEvent what)
    {
        if (what is WorkerOutput line) _output[line.Worker].Add(line.Text);
        else _happened.Add(what);
    }
}
