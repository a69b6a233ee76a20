using Dpwa.Cli.Run;
using Dpwa.Cli.Run.Machine;
using Dpwa.Cli.Run.Workers;
using Dpwa.Cli.Tests.Support;
using Dpwa.Storage;

namespace Dpwa.Cli.Tests.Run.Machine;

/// <summary>How workers share the CPUs, the GPUs and the log directory of a machine.</summary>
public sealed class MachineTests : CommandTest
{
    [Theory]
    [InlineData("0-7", 3, "0-2|3-5|6-7")]
    [InlineData("0-1", 4, "0|1|0|1")]
    [InlineData("0-1", 3, "0-1|0-1|0-1")]
    [InlineData("2,5,9", 2, "2,5|9")]
    [InlineData("0-3,8,10-11", 1, "0-3,8,10-11")]
    public void Cpus_are_split_evenly_or_shared_when_there_are_too_few(string cpus, int workers, string shares) =>
        Assert.Equal(shares, string.Join('|', CpuSet.Parse(cpus).ShareOut(workers)));

    [Theory]
    [InlineData("GPU-5a, GPU-7b", "GPU-5a GPU-7b")]
    [InlineData("", "")]
    [InlineData("0,-1,1", "0")]
    public void CUDA_VISIBLE_DEVICES_is_read_up_to_the_first_invalid_GPU(string visible, string devices) =>
        Assert.Equal(devices, string.Join(' ', GpuList.Parse(visible).Devices));

    [Theory]
    [InlineData("GPU 2: A40 (UUID: GPU-a)\r\nGPU 3: A40 (UUID: GPU-b)\r\n", 0, "0 1")]
    [InlineData("GPU 0: A100 (UUID: GPU-a)\n  MIG 7g.40gb Device 0: (UUID: MIG-GPU-a/1/0)\nGPU 1: A100 (UUID: GPU-b)", 0,
        "MIG-GPU-a/1/0 GPU-b")]
    [InlineData("GPU 0: A40 (UUID: GPU-a)\nUnable to determine the device handle for gpu 0000:02:00.0: Unknown Error", 255, "0")]
    [InlineData("No devices found.", 6, "")]
    [InlineData("Failed to initialize NVML: Unknown Error", 255, "0 1 2 3")]
    public void Device_files_count_only_if_the_driver_cannot_list_the_GPUs(string listing, int exitCode, string devices)
    {
        TestLimits.NeedsLinux();
        if (!OperatingSystem.IsLinux()) return;
        foreach (string ending in (string[])["0", "1", "2", "3", "ctl", "-uvm"]) Folder.Write($"nvidia{ending}", "");
        Folder.Write("nvidia-smi", $"#!/bin/sh\necho '{listing}'\nexit {exitCode}");
        File.SetUnixFileMode(Folder["nvidia-smi"], UnixFileMode.UserRead | UnixFileMode.UserExecute);

        Assert.Equal(devices, string.Join(' ', GpuList.Detect(Folder["nvidia-smi"], Folder.Location).Devices));
    }

    [Theory]
    [InlineData(0, 3, "- - -", null)]
    [InlineData(1, 3, "0 0 0", "3 workers share 1 GPU.")]
    [InlineData(2, 3, "0 1 0", "3 workers share 2 GPUs.")]
    [InlineData(3, 3, "0 1 2", "Each worker has its own GPU (0, 1, 2).")]
    [InlineData(8, 3, "0 1 2", "The run uses 3 of 8 GPUs, one per worker. Pass --gpus-per-worker to use more.")]
    public void Each_worker_gets_a_GPU_and_they_share_when_there_are_fewer(int gpus, int workers, string given, string? sentence)
    {
        var list = GpuList.First(gpus);
        Assert.Equal(given, string.Join(' ', Enumerable.Range(0, workers).Select(worker => list.For(worker, perWorker: null) ?? "-")));
        Assert.Equal(sentence, list.Describe(workers, perWorker: null));
    }

    [Fact]
    public void Worker_log_names_are_unique_and_differ_from_the_run_log()
    {
        using var directory = LogDirectory.Claim(Folder.Location, TimeSpan.Zero);

        IReadOnlyList<string> logs = directory.WorkerLogs(["w1", "a/b", "a_b", "dpwa-run", "A_B", "a_b-2"]);

        Assert.Equal(["w1.log", "a_b.log", "a_b-2.log", "dpwa-run-3.log", "A_B-4.log", "a_b-2-5.log"], logs.Select(Path.GetFileName));
        Assert.All(logs, log => Assert.Equal(directory.Location, Path.GetDirectoryName(log)));
    }

    [Fact]
    public async Task Only_one_of_concurrent_launches_claims_a_stale_log_directory()
    {
        for (int round = 0; round < 20; round++)
        {
            LeaveRecord(Environment.MachineName);

            LogDirectory?[] claimed = await Task.WhenAll(Enumerable.Range(0, 8).Select(_ => Task.Run(TryClaim)));

            LogDirectory owner = Assert.Single(claimed.OfType<LogDirectory>());
            Assert.Equal(owner.Record.RunId, LaunchRecord.Read(Folder.Location)?.RunId);
            owner.Dispose();
        }
    }

    [Fact]
    public async Task Machines_that_share_a_log_directory_get_subdirectories_and_stop_only_their_own_run()
    {
        LeaveRecord("node01");

        using (var directory = LogDirectory.Claim(Folder.Location, TimeSpan.Zero))
        {
            Assert.Equal(Folder[Environment.MachineName], directory.Location);
            Assert.StartsWith("A run on node01 is using", directory.Note);
            Assert.Equal(directory.Location, LogDirectory.Find(Folder.Location));
            Assert.Null(TryClaim());
        }

        LaunchException error = await Assert.ThrowsAsync<LaunchException>(() => LaunchStopper.StopAsync(Folder.Location, grace: null));
        Assert.Contains("is on node01", error.Message);
    }

    [Theory]
    [InlineData("")]
    [InlineData("4711-0-3", "SLURM_JOB_ID=4711", "SLURM_STEP_ID=0", "SLURM_PROCID=3")]
    [InlineData("4711-2", "SLURM_JOB_ID=4711", "SLURM_PROCID=0", "OMPI_COMM_WORLD_RANK=2", "PMIX_NAMESPACE=99")]
    [InlineData("2", "TORCHELASTIC_RUN_ID=none", "RANK=2")]
    public void Each_job_and_task_of_a_scheduler_has_a_directory(string name, params string[] environment)
    {
        var variables = environment.Select(variable => variable.Split('=')).ToDictionary(pair => pair[0], pair => pair[1]);

        Assert.Equal(name, LogDirectory.SchedulerTask(variables.GetValueOrDefault));
    }

    [Fact]
    public async Task A_run_deletes_its_own_state_and_old_state_that_is_not_locked()
    {
        TestLimits.NeedsLinux();
        var machine = new StateStore(Folder[$"dpwa/machines/{Environment.MachineName}"]);
        foreach (string name in (string[])["old", "locked", "recent"]) machine.Child(name).Write("key", "");
        using IDisposable? held = machine.Child("locked").TryLock();
        foreach (string name in (string[])["old", "locked"]) Directory.SetLastWriteTimeUtc(machine.PathOf(name), DateTime.UnixEpoch);

        Dictionary<string, string> home = new() { ["XDG_DATA_HOME"] = Folder.Location };
        await Command.RunAsync(Folder.Location, home, "run", "--workers", "1", "--", "true");

        Assert.Equal(["locked", "recent"], machine.Children.Select(state => Path.GetFileName(state.Folder)));
    }

    [Fact]
    public void A_run_starts_without_a_log_directory()
    {
        using var directory = LogDirectory.Claim(Path.Combine(Folder.Write("file", ""), "logs"), TimeSpan.Zero);

        Assert.StartsWith("Cannot write to", directory.Note);
    }

    [Fact]
    public void Two_runs_cannot_claim_the_same_worker()
    {
        TestLimits.NeedsLinux();
        var first = new WorkerClaims(Plan("w1", "w2"));
        LaunchException error = Assert.Throws<LaunchException>(() => new WorkerClaims(Plan("w0", "w2")));
        Assert.Matches(@"Worker 'w2' \(defined in .+\) was already started by another run", error.Message);

        // A worker that has failed can be started again by its name.
        first.Release("w2");
        new WorkerClaims(Plan("w0", "w2")).Dispose();
        first.Dispose();
    }

    private LaunchPlan Plan(params string[] workers) =>
        new(Folder["dpwa.yaml"], [.. workers.Select(name => new WorkerSpec(name, [], []))], []);

    private void LeaveRecord(string machine) =>
        new LaunchRecord("over", new(1, "long ago"), GraceSeconds: 1, machine).Write(Folder.Location);

    private LogDirectory? TryClaim()
    {
        try
        {
            return LogDirectory.Claim(Folder.Location, TimeSpan.Zero);
        }
        catch (LaunchException)
        {
            return null;
        }
    }
}
