using System.Globalization;
using System.Text.RegularExpressions;
using Dpwa.Cli.Run;
using Dpwa.Cli.Run.Workers;
using Dpwa.Cli.Tests.Support;

namespace Dpwa.Cli.Tests.Run.Workers;

/// <summary>
/// The output of workers, on disks and terminals that fail, hang or disappear. Lost lines are counted, and never block a
/// worker or the end of a run.
/// </summary>
public sealed partial class LogTests : CommandTest
{
    [Fact]
    public async Task Progress_bars_long_lines_and_unterminated_output_are_split_into_lines()
    {
        TestLimits.NeedsLinux();

        Command dpwa = await RunAsync(@"printf '\r10%%\r20%%\rdone\r\n\r\n\n'; head -c 40000 /dev/zero | tr '\0' x");

        string[] lines = dpwa
            .Output.All.Where(line => line.StartsWith("w1 ", StringComparison.Ordinal))
            .Select(line => line["w1   | ".Length..])
            .ToArray();
        Assert.Equal(["done", "", ""], lines[..3]);
        Assert.Equal([16_384, 16_384, 40_000 - (2 * 16_384)], lines[3..].Select(line => line.Length));
    }

    /// <summary>Programs in C, such as <c>cut</c>, keep the lines that they write to a pipe.</summary>
    [Fact]
    public async Task Lines_appear_as_they_are_printed()
    {
        TestLimits.NeedsLinux();
        string pipe = await PipeAsync("pipe");
        await using DpwaProcess dpwa = StartDpwa(
            "run", "--workers", "1", "--", "sh", "-c", "(echo python $PYTHONUNBUFFERED; read line < pipe) | cut -c1-");

        await dpwa.Output.FirstAsync(line => line.Contains("python 1"));

        await File.WriteAllTextAsync(pipe, "go\n", TestContext.Current.CancellationToken);
        Assert.Equal(0, await dpwa.ExitCodeAsync());
    }

    [Fact]
    public async Task A_worker_trains_on_when_the_disk_of_its_log_is_full()
    {
        TestLimits.NeedsLinux();
        Directory.CreateDirectory(Folder["dpwa-logs"]);
        File.CreateSymbolicLink(Folder["dpwa-logs/w1.log"], "/dev/full");

        // More than a pipe holds.
        Command dpwa = await RunAsync("head -c 1000000 /dev/zero | tr '\\0' x | fold -w 100; echo; touch $DPWA_NAME.finished", workers: 2);

        Assert.Equal(0, dpwa.ExitCode);
        Assert.True(File.Exists(Folder["w1.finished"]));
        Assert.Contains("dpwa-logs/w1.log is missing 10000 lines of w1's output: No space left on device", dpwa.OutputText);
        Assert.Equal(10000, File.ReadLines(Folder["dpwa-logs/w2.log"]).Count());
    }

    [Fact]
    public async Task A_disk_that_hangs_does_not_hold_up_the_end_of_a_run()
    {
        TestLimits.NeedsLinux();
        // Opening a pipe without a reader blocks, like a file on a server that is down.
        var worker = new WorkerSpec("w1", ["sh", "-c", "echo a; echo b"], [], LogFile: await PipeAsync("w1.log"));
        var events = new Lines<LaunchEvent>();
        using var group = new WorkerGroup([worker], events.Add) { Time = new ImpatientTime() };

        Assert.Equal(WorkerOutcome.Succeeded, Assert.Single(await group.RunAsync()).Outcome);

        Notice notice = Assert.Single(events.All.OfType<Notice>(), notice => notice.Name == "logIncomplete");
        Assert.Contains("w1.log is missing 2 lines of w1's output: the disk is not responding", notice.Text);
    }

    [Fact]
    public async Task When_a_full_disk_has_room_again_the_log_says_how_many_lines_are_missing_there()
    {
        var written = new List<string>();
        int attempts = 0;
        var queue = new LineQueue<string>(Write, (count, why) => $"{count} missing: {why}");

        for (int i = 0; i < 4; i++) queue.Add([$"line {i}"]);

        await queue.CompleteAsync();
        Assert.Equal(["line 0", "2 missing: full", "line 3"], written);

        void Write(IReadOnlyList<string> lines)
        {
            // The first attempt has no lines, and the second has line 0.
            if (++attempts is 3 or 4) throw new IOException("full");
            written.AddRange(lines);
        }
    }

    [Fact]
    public async Task A_log_directory_that_disappears_is_made_again_also_in_the_background()
    {
        TestLimits.NeedsLinux();
        string pipe = await PipeAsync("pipe");
        await using DpwaProcess dpwa = await DpwaProcess.RunAsync(
            Folder.Location, "run", "--workers", "1", "--detach", "--", "sh", "-c", "read line < pipe; echo after");
        int supervisor = LaunchRecord.Read(Folder["dpwa-logs"])!.Supervisor.Id;

        Directory.Move(Folder["dpwa-logs"], Folder["gone"]);
        await File.WriteAllTextAsync(pipe, "go\n", TestContext.Current.CancellationToken);
        await Signals.EndOfAsync(supervisor);

        Assert.Equal(["after"], File.ReadLines(Folder["dpwa-logs/w1.log"]));
        Assert.Contains("w1   | after", File.ReadAllText(Folder["dpwa-logs/dpwa-run.log"]));
    }

    [Fact]
    public async Task A_blocked_console_does_not_stall_training_and_dropped_output_is_reported()
    {
        TestLimits.NeedsLinux();
        string pipe = await PipeAsync("pipe");
        await using DpwaProcess dpwa = StartUnread("head -c 200000 /dev/zero | tr '\\0' '\\n'; echo finished > pipe");

        Assert.Equal("finished\n", await File.ReadAllTextAsync(pipe, TestContext.Current.CancellationToken));
        dpwa.Read();

        Assert.Equal(0, await dpwa.ExitCodeAsync());
        int missing = dpwa
            .Output.All.Select(line => Missing().Match(line))
            .Where(match => match.Success)
            .Sum(match => int.Parse(match.Groups[1].Value, CultureInfo.InvariantCulture));
        Assert.Equal(200000, missing + dpwa.Output.All.Count(line => line == "w1   | "));
        Assert.Contains(dpwa.Output.All, line => line.StartsWith("dpwa | Done: ", StringComparison.Ordinal));
        Assert.Equal(200000, File.ReadLines(Folder["dpwa-logs/w1.log"]).Count());
    }

    [Fact]
    public async Task A_signal_ends_a_run_whose_console_nobody_reads()
    {
        TestLimits.NeedsLinux();
        string pipe = await PipeAsync("pipe");
        await using DpwaProcess dpwa = StartUnread(
            "trap 'touch saved; exit 0' TERM; head -c 1000000 /dev/zero | tr '\\0' '\\n'; echo ready > pipe; while :; do sleep 0.05; done");
        Assert.Equal("ready\n", await File.ReadAllTextAsync(pipe, TestContext.Current.CancellationToken));

        await dpwa.SignalAsync("TERM");

        Assert.Equal(143, await dpwa.ExitCodeAsync());
        Assert.True(File.Exists(Folder["saved"]));
    }

    private DpwaProcess StartUnread(string script) =>
        DpwaProcess.StartUnread(Folder.Location, "run", "--workers", "1", "--", "sh", "-c", script);

    private Task<Command> RunAsync(string script, int workers = 1) =>
        DpwaAsync("run", "--workers", $"{workers}", "--", "sh", "-c", script);

    private async Task<string> PipeAsync(string name)
    {
        using var make = System.Diagnostics.Process.Start("mkfifo", [Folder[name]]);
        await make.WaitForExitAsync(TestContext.Current.CancellationToken);
        return Folder[name];
    }

    [GeneratedRegex(@"^dpwa \| The console dropped (\d+) lines? of output: ")]
    private static partial Regex Missing();

    /// <summary>A clock on which every timeout expires at once.</summary>
    private sealed class ImpatientTime : TimeProvider
    {
        public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period) =>
            base.CreateTimer(callback, state, dueTime == Timeout.InfiniteTimeSpan ? dueTime : TimeSpan.Zero, period);
    }
}
