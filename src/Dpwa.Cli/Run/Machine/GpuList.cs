using System.ComponentModel;
using System.Diagnostics;
using System.Runtime.InteropServices;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run.Processes;

namespace Dpwa.Cli.Run.Machine;

/// <summary>The NVIDIA GPUs that this process may use, named as in <c>CUDA_VISIBLE_DEVICES</c>.</summary>
/// <remarks>
/// <see cref="LaunchPlan"/> gives each worker a consecutive part of the list through that variable. If the variable is not set
/// for this process, the GPUs are counted from the driver's device files, or else with <c>nvidia-smi</c>.
/// </remarks>
internal sealed record GpuList(IReadOnlyList<string> Devices)
{
    /// <summary>The environment variable that tells CUDA which GPUs a process may use.</summary>
    public const string Variable = "CUDA_VISIBLE_DEVICES";

    // A driver that hangs must not keep a CPU-only run from starting.
    private static readonly TimeSpan DriverTimeout = TimeSpan.FromSeconds(20);

    /// <summary>Whether this machine has a GPU of Apple or the driver of AMD, which PyTorch can use but this class cannot count.</summary>
    public static bool MayHaveOtherBrand =>
        OperatingSystem.IsMacOS() ? RuntimeInformation.OSArchitecture is Architecture.Arm64 : File.Exists("/dev/kfd");

    /// <summary>Returns the GPUs that a scheduler or the user has selected, or all GPUs of this machine.</summary>
    public static GpuList Own() => Environment.GetEnvironmentVariable(Variable) is { } visible ? Parse(visible) : First(CountDevices());

    public static GpuList First(int count) => new([.. Enumerable.Range(0, count).Select(index => $"{index}")]);

    public static GpuList Parse(string visible)
    {
        string[] devices = visible.Split(',', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries);
        return new([.. devices.TakeWhile(device => device is not ("-1" or "NoDevFiles"))]);
    }

    /// <summary>Checks that each worker can have the GPUs that it asks for. On a machine without any, workers train on its CPUs.</summary>
    /// <param name="workers">The number of workers that divide these GPUs.</param>
    /// <param name="perWorker">The value of <c>--gpus-per-worker</c>; null if it is not given.</param>
    /// <param name="command">The command of a worker.</param>
    /// <exception cref="LaunchException">There are too few GPUs, or the ranks of a worker would see only one of them.</exception>
    public void Check(int workers, int? perWorker, IReadOnlyList<string> command)
    {
        if (Devices.Count > 0 && Devices.Count < (long)workers * perWorker)
        {
            throw new LaunchException($"--gpus-per-worker {perWorker} requires {(long)workers * perWorker} GPUs for "
                + $"{Screen.Plural(workers, "worker")}, but this machine has only {Devices.Count} ({string.Join(", ", Devices)}). "
                + "Start fewer workers here, or give each one fewer GPUs.");
        }

        if (Devices.Count > 1 && perWorker is null && Torchrun.RanksOf(command) is > 1 and var ranks)
        {
            throw new LaunchException($"torchrun starts {ranks} ranks, but each worker would see only one of the {Devices.Count} GPUs. "
                + $"Add '--gpus-per-worker {ranks}' before 'torchrun', or '--gpus-per-worker 1' if the ranks should share one.");
        }
    }

    /// <summary>
    /// Returns the value of <see cref="Variable"/> for a worker; null if there is no GPU. If there are fewer GPUs than workers, workers
    /// share them.
    /// </summary>
    public string? For(int worker, int? perWorker)
    {
        if (Devices.Count == 0) return null;
        int count = perWorker ?? 1;
        return string.Join(',', Devices.Skip(worker * count % Devices.Count).Take(count));
    }

    /// <summary>
    /// Describes how <paramref name="workers"/> workers use the GPUs, in one sentence; null if there is nothing to
    /// report.
    /// </summary>
    public string? Describe(int workers, int? perWorker)
    {
        int count = Devices.Count;
        if (count == 0) return perWorker is null ? null : "No GPU was found on this machine, so --gpus-per-worker is ignored.";
        if (perWorker > 1) return $"The run uses {workers * perWorker} of {count} GPUs, {perWorker} per worker.";
        if (count < workers) return $"{workers} workers share {Screen.Plural(count, "GPU")}.";
        if (count > workers) return $"The run uses {workers} of {count} GPUs, one per worker. Pass --gpus-per-worker to use more.";
        if (workers == 1) return null;
        return $"Each worker has its own GPU ({string.Join(", ", Devices)}).";
    }

    // The driver creates a file for each GPU. A container has files only for its own GPUs, and CUDA numbers these from 0.
    private static int CountDevices()
    {
        if (!OperatingSystem.IsLinux()) return AskDriver();
        int count = Directory.GetFiles("/dev", "nvidia*").Count(file => int.TryParse(file["/dev/nvidia".Length..], out _));
        return count > 0 ? count : AskDriver();
    }

    // Windows and WSL 2 have no such files. In WSL 2, the driver's folder is not on every PATH.
    private static int AskDriver()
    {
        if ((Programs.Find("nvidia-smi") ?? Programs.Find("/usr/lib/wsl/lib/nvidia-smi")) is not { } program) return 0;
        try
        {
            using Process process = Process.Start(Programs.InSession([program, "-L"]))!;
            if (process.WaitForExit(DriverTimeout))
                return process.StandardOutput.ReadToEnd().Split('\n').Count(line => line.StartsWith("GPU ", StringComparison.Ordinal));
            process.Kill();
        }
        catch (Win32Exception)
        {
            // A driver that is not installed properly has no GPU to offer.
        }

        return 0;
    }
}
