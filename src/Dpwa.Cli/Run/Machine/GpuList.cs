using System.ComponentModel;
using System.Diagnostics;
using System.Runtime.InteropServices;
using System.Text.RegularExpressions;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run.Processes;

namespace Dpwa.Cli.Run.Machine;

/// <summary>The NVIDIA GPUs that this process may use, named as in <c>CUDA_VISIBLE_DEVICES</c>.</summary>
/// <remarks>
/// <see cref="LaunchPlan"/> gives each worker a consecutive part of the list through that variable. If the variable is not set
/// for this process, <c>nvidia-smi</c> lists the GPUs. Each MIG device counts as one.
/// </remarks>
internal sealed partial record GpuList(IReadOnlyList<string> Devices)
{
    /// <summary>The environment variable that tells CUDA which GPUs a process may use.</summary>
    public const string Variable = "CUDA_VISIBLE_DEVICES";

    /// <summary>The exit code of <c>nvidia-smi</c> if the driver works but has no GPU for this process.</summary>
    private const int NoDevicesFound = 6;

    // A driver that hangs must not keep a CPU-only run from starting.
    private static readonly TimeSpan DriverTimeout = TimeSpan.FromSeconds(20);

    /// <summary>Whether this machine has a GPU of Apple or the driver of AMD, which PyTorch can use but this class cannot count.</summary>
    public static bool MayHaveOtherBrand =>
        OperatingSystem.IsMacOS() ? RuntimeInformation.OSArchitecture is Architecture.Arm64 : File.Exists("/dev/kfd");

    /// <summary>Returns the GPUs that a scheduler or the user has selected, or all GPUs of this machine.</summary>
    public static GpuList Own()
    {
        if (Environment.GetEnvironmentVariable(Variable) is { } visible) return Parse(visible);

        // In WSL 2, the driver's folder is not on every PATH.
        return Detect(Programs.Find("nvidia-smi") ?? Programs.Find("/usr/lib/wsl/lib/nvidia-smi"), "/dev");
    }

    /// <summary>Returns the GPUs that <c>nvidia-smi</c> lists. If it is missing or fails, counts the driver's device files.</summary>
    /// <remarks>The files come second, because some containers have them for all GPUs of the host, and they do not show MIG.</remarks>
    public static GpuList Detect(string? nvidiaSmi, string deviceFolder)
    {
        if (nvidiaSmi is not null && AskDriver(nvidiaSmi) is { } listed) return listed;
        string[] files = OperatingSystem.IsLinux() ? Directory.GetFiles(deviceFolder, "nvidia*") : [];
        return First(files.Count(file => int.TryParse(Path.GetFileName(file)["nvidia".Length..], out _)));
    }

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
        return string.Join(',', Devices.Skip(worker % (Devices.Count / count) * count).Take(count));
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

    /// <summary>Returns null if <c>nvidia-smi</c> fails without listing a GPU.</summary>
    private static GpuList? AskDriver(string nvidiaSmi)
    {
        try
        {
            using Process process = Process.Start(Programs.InSession([nvidiaSmi, "-L"]))!;
            if (!process.WaitForExit(DriverTimeout))
            {
                process.Kill();
                return null;
            }

            GpuList listed = ParseListing(process.StandardOutput.ReadToEnd());
            return listed.Devices.Count > 0 || process.ExitCode is 0 or NoDevicesFound ? listed : null;
        }
        catch (Win32Exception)
        {
            return null;
        }
    }

    /// <summary>Reads the output of <c>nvidia-smi -L</c>, in which the MIG devices of a GPU follow its own line.</summary>
    private static GpuList ParseListing(string listing)
    {
        Match[] lines = [.. ListedDevice().Matches(listing).Cast<Match>()];

        // CUDA numbers the GPUs that a container may use from 0, whatever their indices on the host.
        if (!lines.Any(IsMig)) return First(lines.Length);

        // With MIG, only UUIDs identify devices, and a GPU that is partitioned cannot be used as a whole.
        IEnumerable<Match> usable = lines.Where((line, i) => IsMig(line) || !IsMig(lines.ElementAtOrDefault(i + 1)));
        return new([.. usable.Select(line => line.Groups["uuid"].Value).Where(uuid => uuid.Length > 0)]);

        static bool IsMig(Match? line) => line is not null && line.Groups["mig"].Success;
    }

    [GeneratedRegex(@"^(GPU \d|\s+(?<mig>MIG) )(.*\(UUID: (?<uuid>[^)]+)\))?", RegexOptions.Multiline | RegexOptions.ExplicitCapture)]
    private static partial Regex ListedDevice();
}
