using System.Diagnostics;
using System.Text.Json;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run.Machine;
using Dpwa.Cli.Run.Processes;
using Dpwa.Cli.Run.Workers;

namespace Dpwa.Cli.Bench;

/// <summary>Starts the workers of <c>dpwa bench</c>, and lets them wait for each other.</summary>
internal static class BenchWorkers
{
    /// <summary>Runs this command again as each worker, and returns what they have measured.</summary>
    /// <exception cref="LaunchException">A worker ended before the measurement was complete.</exception>
    public static async Task<IReadOnlyList<List<StepMeasures>>> RunAsync(IReadOnlyList<string> arguments, int workers, CancellationToken ct)
    {
        IReadOnlyList<CpuSet> cpus = Affinity.Own().ShareOut(workers);
        var processes = new List<Process>();
        try
        {
            for (int i = 0; i < workers; i++) processes.Add(Start([.. arguments, "--worker", $"{i}"], cpus[i]));
            while (true)
            {
                string[] words = await ReadAsync(processes, ct);
                if (words[0].StartsWith('['))
                    return [.. words.Select(word => JsonSerializer.Deserialize(word, JsonTypes.Default.ListStepMeasures)!)];
                foreach (Process process in processes) process.StandardInput.WriteLine(string.Join(' ', words));
            }
        }
        finally
        {
            foreach (Process process in processes)
            {
                process.Kill();
                process.Dispose();
            }
        }
    }

    /// <summary>Reads a line of each worker, and fails as soon as one has ended.</summary>
    private static async Task<string[]> ReadAsync(List<Process> workers, CancellationToken ct)
    {
        Task<string?>[] lines = [.. workers.Select(worker => worker.StandardOutput.ReadLineAsync(ct).AsTask())];
        await foreach (Task<string?> line in Task.WhenEach(lines))
        {
            if (await line is not null) continue;
            int ended = Array.IndexOf(lines, line);
            await workers[ended].WaitForExitAsync(ct);
            string why = ExitCodes.Describe(workers[ended].ExitCode);
            throw new LaunchException($"w{ended + 1} exited before the benchmark finished: {why}.");
        }

        return (await Task.WhenAll(lines))!;
    }

    private static Process Start(IEnumerable<string> arguments, CpuSet cpus)
    {
        ProcessStartInfo start = Programs.Again(arguments);
        // With a single CPU, the runtime would optimize code only after several seconds.
        start.Environment["DOTNET_TC_CallCountingDelayMs"] = "0";
        return Affinity.Start(start, cpus);
    }
}
