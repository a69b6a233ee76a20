using System.Diagnostics;
using System.Net.NetworkInformation;

namespace Dpwa.Examples.Demo;

/// <summary>Thrown if a worker failed. The message contains its last output.</summary>
internal sealed class WorkerFailedException(string message) : Exception(message);

/// <summary>
/// Starts copies of this program as workers, each in its own process on this machine. For your own program, 'dpwa run'
/// does this and more.
/// </summary>
/// <param name="names">The names of the workers.</param>
/// <param name="config">The path of their configuration; null if each trains alone.</param>
/// <param name="arguments">Returns the command line of a worker.</param>
/// <param name="output">Called with the name of a worker and a line of its output. Returns true if the program handles
/// the line; other lines are shown if a worker fails.</param>
internal sealed class LocalWorkers(
    IReadOnlyList<string> names, string? config, Func<string, IEnumerable<string>> arguments, Func<string, string, bool> output)
{
    private const int LinesOfAFailure = 20;

    private readonly Lock _gate = new();
    private readonly List<string> _errors = [];

    /// <summary>Writes a configuration for these workers, on free ports of this machine.</summary>
    public static void WriteConfiguration(string path, IReadOnlyList<string> names)
    {
        // Stay below the ephemeral port range, which the system uses for outgoing connections.
        IEnumerable<int> used = IPGlobalProperties.GetIPGlobalProperties().GetActiveTcpListeners().Select(listener => listener.Port);
        int[] ports = [.. Enumerable.Range(20_000, 12_000).Except(used)];
        new Random().Shuffle(ports);
        IEnumerable<string> workers = names.Select((name, i) => $"  - {{ name: {name}, host: 127.0.0.1, port: {ports[i]} }}");
        File.WriteAllLines(path, ["workers:", .. workers]);
    }

    /// <summary>
    /// Starts all workers and waits until they have ended. When <paramref name="done"/> completes, the standard input of
    /// the workers closes, which tells them to end.
    /// </summary>
    /// <exception cref="WorkerFailedException">A worker failed, and the others were stopped.</exception>
    /// <exception cref="OperationCanceledException"><paramref name="interrupted"/> was canceled, and all workers were
    /// stopped.</exception>
    public async Task RunAsync(Task done, CancellationToken interrupted)
    {
        var workers = new List<Process>();
        try
        {
            workers.AddRange(names.Select(Start));
            Task ended = EndAsync(workers);
            await Task.WhenAny(done, ended).WaitAsync(interrupted);
            workers.ForEach(worker => worker.StandardInput.Close());
            await ended.WaitAsync(interrupted);
        }
        finally
        {
            foreach (Process worker in workers)
            {
                worker.Kill(entireProcessTree: true);
                await worker.WaitForExitAsync(CancellationToken.None);
                worker.Dispose();
            }
        }
    }

    private Process Start(string name)
    {
        string program = Environment.ProcessPath!;
        string[] first = Path.GetFileNameWithoutExtension(program) == "dotnet" ? [Environment.GetCommandLineArgs()[0]] : [];
        var start = new ProcessStartInfo(program, [.. first, .. arguments(name)])
        {
            UseShellExecute = false,
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        };

        start.Environment["DPWA_NAME"] = config is null ? null : name;
        start.Environment["DPWA_CONFIG"] = config;
        start.Environment["DPWA_WORLD_SIZE"] = config is null ? "1" : null;

        // Each worker computes on one core, so that they do not slow each other down.
        start.Environment["OMP_NUM_THREADS"] = "1";
        Process worker = Process.Start(start)!;
        worker.OutputDataReceived += (_, line) => Take(name, line.Data);
        worker.ErrorDataReceived += (_, line) => Take(name, line.Data);
        worker.BeginOutputReadLine();
        worker.BeginErrorReadLine();
        return worker;
    }

    private void Take(string name, string? line)
    {
        lock (_gate)
        {
            if (line is not null && !output(name, line))
                _errors.Add($"{name}: {line}");
        }
    }

    /// <summary>Waits for all workers. Throws as soon as one has failed.</summary>
    private async Task EndAsync(IEnumerable<Process> workers)
    {
        await foreach (Task<int> end in Task.WhenEach(workers.Select(ExitCodeAsync)))
        {
            if (await end == 0)
                continue;
            lock (_gate)
                throw new WorkerFailedException(
                    string.Join(Environment.NewLine, ["A worker failed:", .. _errors.TakeLast(LinesOfAFailure)]));
        }
    }

    private static async Task<int> ExitCodeAsync(Process worker)
    {
        await worker.WaitForExitAsync();
        return worker.ExitCode;
    }
}
