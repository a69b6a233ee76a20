using System.Runtime.InteropServices;
using Dpwa.Cli.Run;
using Dpwa.Cli.Run.Workers;
using Dpwa.Cli.Tests.Support;
using Dpwa.Hosting;
using Dpwa.Storage;
using Dpwa.Tests.Shared;
using Microsoft.Extensions.Time.Testing;

namespace Dpwa.Cli.Tests.Run;

/// <summary>Workers can save when a run ends, and no process is left, however it ends.</summary>
public sealed class StopTests : IAsyncDisposable
{
    // Runs until it is told to stop, and then prints "saved".
    private const string Saves = "trap 'echo saved; exit 0' TERM INT; echo ready; while :; do sleep 0.05; done";

    // Ignores requests to stop, so it must be killed.
    private const string Ignores = "trap '' TERM INT; echo ready; while :; do sleep 0.05; done";

    // The child of a program that is no shell, such as PyTorch's, prints when it is asked itself.
    private const string ProgramWithChild = """
        exec perl -e '$| = 1; $SIG{TERM} = sub { print "saved\n"; exit };
        if (!fork) { $SIG{TERM} = sub { print "child asked\n"; exit }; print "ready\n" } sleep 1 while 1'
        """;

    private readonly TemporaryFolder _folder = new();

    private string Logs => _folder["dpwa-logs"];

    // When it is told to stop, this worker saves, which takes until the file 'go' exists.
    private string SavesUntilGo => $"cd {_folder.Location}; trap 'echo saving; until [ -e go ]; do sleep 0.05; done; exit 0' TERM; "
        + "echo ready; while :; do sleep 0.05; done";

    public async ValueTask DisposeAsync()
    {
        await StopAsync("--grace", "0");
        _folder.Dispose();
    }

    [Theory]
    [InlineData("HUP", 129, Saves, "saved")]
    // A background job does not get Ctrl-C.
    [InlineData("INT", 130, "sh -c \"trap 'echo saved; exit 0' TERM; echo ready; while :; do sleep 0.05; done\" & wait", "saved")]
    // PyTorch's DataLoader fails, and the program with it, if the processes that load the data end first.
    [InlineData("TERM", 143, ProgramWithChild, "saved, child asked")]
    public async Task A_signal_lets_every_worker_save(string signal, int exitCode, string script, string expected)
    {
        TestLimits.NeedsLinux();
        await using DpwaProcess dpwa = Start("--workers", "2", "--grace", "1000", "--", "sh", "-c", script);
        await ReadyAsync(dpwa, "w1");
        await ReadyAsync(dpwa, "w2");

        await dpwa.SignalAsync(signal);

        Assert.Equal(exitCode, await dpwa.ExitCodeAsync());
        foreach (string worker in new[] { "w1", "w2" })
        {
            // The shell reports that 'sleep' was terminated.
            IEnumerable<string> lines = File.ReadLines(Path.Combine(Logs, $"{worker}.log")).Where(line => line != "Terminated");
            Assert.Equal($"ready, {expected}", string.Join(", ", lines));
        }

        Assert.Empty(Directory.EnumerateFiles(Logs, "run.*"));
    }

    [Theory]
    [InlineData("TERM", "trap '' TERM INT; sleep 1000 & echo child $!; while :; do sleep 0.05; done")]
    [InlineData("TERM", "setsid sh -c 'echo child $$; exec sleep 1000' & wait")]
    [InlineData("QUIT", "trap '' TERM INT; sleep 1000 & echo child $!; while :; do sleep 0.05; done")]
    [InlineData("KILL", "trap '' TERM INT; sleep 1000 & echo child $!; while :; do sleep 0.05; done")]
    public async Task Stopping_kills_all_descendant_processes(string signal, string script)
    {
        TestLimits.NeedsLinux();
        await using DpwaProcess dpwa = Start("--workers", "1", "--grace", signal is "QUIT" ? "80000" : "1", "--", "sh", "-c", script);
        int child = ChildOf(await dpwa.Output.FirstAsync(line => line.Contains("| child")));
        Assert.True(Signals.IsAlive(child));

        await dpwa.SignalAsync(signal);

        await dpwa.ExitCodeAsync();
        // If dpwa itself is killed, a guard ends the workers a little later.
        if (signal is "KILL") await Signals.EndOfAsync(child);
        Assert.False(Signals.IsAlive(child));
    }

    [Theory]
    [InlineData("sleep 1000 & echo child $!", "w1 left 1 process running, which will be stopped.")]
    [InlineData("setsid sh -c 'echo child $$; touch begun; exec sleep 1000' & until [ -e begun ]; do sleep 0.01; done", "Done: 1 worker")]
    public async Task Child_processes_of_an_exited_worker_are_stopped(string script, string told)
    {
        TestLimits.NeedsLinux();

        Command dpwa = await Command.RunAsync(_folder.Location, "run", "--workers", "1", "--", "sh", "-c", script);

        Assert.Equal(0, dpwa.ExitCode);
        Assert.Contains(told, dpwa.OutputText);
        Assert.False(Signals.IsAlive(ChildOf(dpwa.Output.All.Single(line => line.Contains("| child")))));
    }

    [Theory]
    [InlineData("exit 5", "restarting")]
    [InlineData("trap 'exit 5' TERM; echo ready; while :; do sleep 0.05; done", "WorkerOutput")]
    public async Task A_worker_that_is_stopped_is_not_restarted(string script, string when)
    {
        TestLimits.NeedsLinux();
        var events = new Lines<LaunchEvent>();
        using var group = new WorkerGroup([Worker(script)], events.Add) { RestartDelay = TimeSpan.FromSeconds(30) };
        Task<IReadOnlyList<WorkerResult>> running = group.RunAsync();
        await events.FirstAsync(what => ((what as Notice)?.Name ?? what.GetType().Name) == when);

        group.Stop();

        WorkerResult result = Assert.Single(await running);
        Assert.Equal((WorkerOutcome.Failed, 5, 0), (result.Outcome, result.ExitCode, result.Restarts));
    }

    [Theory]
    [InlineData(PosixSignal.SIGINT, 0, false, "Stopped")]
    [InlineData(PosixSignal.SIGINT, 2, true, "Killed")]
    [InlineData(PosixSignal.SIGTERM, 2, false, "Killed")]
    [InlineData(PosixSignal.SIGTERM, 2, true, "Stopped")]
    [InlineData(PosixSignal.SIGHUP, 2, false, "Stopped")]
    public async Task A_second_signal_kills_only_if_a_user_sends_it_later(PosixSignal second, int seconds, bool scheduler, string outcome)
    {
        TestLimits.NeedsLinux();
        var events = new Lines<LaunchEvent>();
        var time = new FakeTimeProvider();
        using var group = new WorkerGroup([Worker(SavesUntilGo)], events.Add) { IsUnderScheduler = scheduler, Time = time };
        using var signals = new StopSignals(group, time);
        Task<IReadOnlyList<WorkerResult>> running = group.RunAsync();
        await events.FirstAsync(what => what is WorkerOutput);

        signals.Handle(PosixSignal.SIGTERM);
        time.Advance(TimeSpan.FromSeconds(seconds));
        signals.Handle(second);
        if (outcome == "Stopped") _folder.Write("go", "");

        Assert.Equal(outcome, Assert.Single(await running).Outcome.ToString());
    }

    [Theory]
    [InlineData(110, "Stopped")]
    [InlineData(120, "Killed")]
    public async Task A_worker_has_two_minutes_to_save_and_the_user_sees_the_time_left(int seconds, string outcome)
    {
        TestLimits.NeedsLinux();
        var events = new Lines<LaunchEvent>();
        var time = new FakeTimeProvider();
        using var group = new WorkerGroup([Worker(SavesUntilGo)], events.Add) { Time = time };
        Task<IReadOnlyList<WorkerResult>> running = group.RunAsync();
        await events.FirstAsync(what => what is WorkerOutput);

        group.Stop();
        for (int i = 0; i < seconds; i++) time.Advance(TimeSpan.FromSeconds(1));
        if (outcome == "Stopped") _folder.Write("go", "");

        Assert.Equal(outcome, Assert.Single(await running).Outcome.ToString());
        Assert.Contains("110 s left", events.All.OfType<Notice>().First(notice => notice.Name == "stillStopping").Text);
    }

    [Theory]
    [InlineData(true, 200, "Stopped")]
    [InlineData(true, 100, "Killed")]
    [InlineData(false, 200, "Killed")]
    public async Task An_upload_outlasts_the_default_grace_period_while_it_makes_progress(bool isDefault, int lastProgress, string outcome)
    {
        TestLimits.NeedsLinux();
        var events = new Lines<LaunchEvent>();
        var time = new FakeTimeProvider();
        var reports = new StateStore(_folder["reports"]);
        using WorkerGroup group = new([Worker(SavesUntilGo)], events.Add) { Time = time, Reports = reports, WaitsForUpload = isDefault };
        Task<IReadOnlyList<WorkerResult>> running = group.RunAsync();
        await events.FirstAsync(what => what is WorkerOutput);

        group.Stop();
        for (int second = 0; second < 200; second++)
        {
            reports.WriteUpload(Math.Min(second, lastProgress) / 200.0);
            time.Advance(TimeSpan.FromSeconds(1));
        }

        if (outcome == "Stopped") _folder.Write("go", "");
        Assert.Equal(outcome, Assert.Single(await running).Outcome.ToString());
    }

    [Fact]
    public async Task A_run_records_its_grace_period_and_that_it_is_stopping()
    {
        TestLimits.NeedsLinux();
        await using DpwaProcess dpwa = Start("--workers", "1", "--", "sh", "-c", SavesUntilGo);
        await ReadyAsync(dpwa, "w1");
        LaunchRecord run = LaunchRecord.Read(Logs)!;
        Assert.Equal((120, false), (run.GraceSeconds, run.IsStopping));

        await dpwa.SignalAsync("TERM");
        await dpwa.Output.FirstAsync(line => line.EndsWith("| saving", StringComparison.Ordinal));

        Assert.True(run.IsStopping);
        (StopOutcome outcome, _) = await LaunchStopper.StopAsync(Logs, grace: null, say: _ => _folder.Write("go", ""));
        Assert.Equal(StopOutcome.Stopped, outcome);
    }

    [Fact]
    public async Task A_run_in_the_background_continues_until_it_is_stopped()
    {
        TestLimits.NeedsLinux();
        int supervisor = await DetachAsync(Saves, "--grace", "1000");

        Command second = await Command.RunAsync(_folder.Location, "run", "--workers", "1", "--", "true");
        Assert.Equal(2, second.ExitCode);
        Assert.Contains($"Another run (pid {supervisor})", second.ErrorText);

        // The run would kill workers that are still saving, whatever 'dpwa stop' waits for.
        Command late = await StopAsync("--grace", "2000");
        Assert.Equal(2, late.ExitCode);
        Assert.Contains("grace period of 1000 s", late.ErrorText);

        Command stop = await StopAsync();
        Assert.Equal(0, stop.ExitCode);
        Assert.Contains($"Stopped the run (pid {supervisor})", stop.OutputText);
        Assert.False(Signals.IsAlive(supervisor));
        Assert.Contains("saved", File.ReadLines(Path.Combine(Logs, "w1.log")));
        Assert.Contains("w1   | saved", File.ReadAllText(Path.Combine(Logs, "dpwa-run.log")));

        Command again = await StopAsync();
        Assert.Equal(1, again.ExitCode);
        Assert.Contains("No run is using", again.ErrorText);
    }

    [Fact]
    public async Task A_run_whose_log_directory_was_deleted_can_be_stopped()
    {
        TestLimits.NeedsLinux();
        int supervisor = await DetachAsync(Saves, "--grace", "1000");
        Directory.Delete(Logs, recursive: true);

        Command stop = await StopAsync();

        Assert.Contains($"Stopped the run (pid {supervisor})", stop.OutputText);
        Assert.False(Signals.IsAlive(supervisor));
    }

    [Fact]
    public async Task Detach_reports_errors_before_the_run_goes_to_the_background()
    {
        TestLimits.NeedsLinux();

        await using DpwaProcess dpwa = await DpwaProcess.RunAsync(_folder.Location, "run", "--detach", "--", "sh");

        Assert.Equal(2, dpwa.ExitCode);
        Assert.Contains("There is no dpwa.yaml in this directory", dpwa.ErrorText);
        Assert.Null(LaunchRecord.Read(Logs));
    }

    [Fact]
    public async Task Stop_ends_the_workers_of_a_killed_launcher()
    {
        TestLimits.NeedsLinux();
        int supervisor = await DetachAsync(Ignores, "--grace", "1000");
        await Signals.SendAsync("KILL", supervisor);
        await Signals.EndOfAsync(supervisor);

        Command stop = await StopAsync("--grace", "0");

        Assert.Equal(0, stop.ExitCode);
        Assert.Contains("had already been killed.", stop.OutputText);
        Assert.Contains("No run is using", (await StopAsync()).ErrorText);
    }

    [Fact]
    public async Task Stop_never_touches_another_process_that_has_the_id_of_the_run()
    {
        TestLimits.NeedsLinux();
        Directory.CreateDirectory(Logs);
        new LaunchRecord("over", new(Environment.ProcessId, "long ago"), GraceSeconds: 1, Environment.MachineName).Write(Logs);

        Command stop = await StopAsync();

        Assert.Equal(1, stop.ExitCode);
        Assert.Contains("has already ended", stop.ErrorText);
    }

    private static int ChildOf(string line) => int.Parse(line.Split(' ')[^1]);

    private static WorkerSpec Worker(string script) => new("w", ["sh", "-c", script], []);

    private static Task ReadyAsync(DpwaProcess dpwa, string worker) =>
        dpwa.Output.FirstAsync(line =>
            line.StartsWith(worker, StringComparison.Ordinal) && line.EndsWith("ready", StringComparison.Ordinal));

    private DpwaProcess Start(params string[] arguments) => DpwaProcess.Start(_folder.Location, ["run", .. arguments]);

    /// <summary>Starts a run in the background, and waits until its worker is ready.</summary>
    private async Task<int> DetachAsync(string script, params string[] options)
    {
        await using DpwaProcess run = await DpwaProcess.RunAsync(
            _folder.Location, ["run", "--detach", "--workers", "1", .. options, "--", "sh", "-c", script]);
        Assert.Equal(0, run.ExitCode);
        Assert.Contains("tail -f dpwa-logs/dpwa-run.log", run.OutputText);
        using var again = new PeriodicTimer(TimeSpan.FromMilliseconds(20));
        string log = Path.Combine(Logs, "w1.log");
        while (!File.Exists(log) || !File.ReadAllText(log).Contains("ready"))
            await again.WaitForNextTickAsync(TestContext.Current.CancellationToken);
        return LaunchRecord.Read(Logs)!.Supervisor.Id;
    }

    private Task<Command> StopAsync(params string[] options) => Command.RunAsync(_folder.Location, ["stop", .. options]);
}
