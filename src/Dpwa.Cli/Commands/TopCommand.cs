using System.CommandLine;
using Dpwa.Cli.Output;
using Dpwa.Cli.Remote;
using Dpwa.Cli.Watch;
using Microsoft.Win32.SafeHandles;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Commands;

/// <summary>The command <c>dpwa top</c>, which shows the workers live in the terminal.</summary>
/// <remarks>
/// Each update of a <see cref="ClusterWatch"/> is drawn on a <see cref="TopScreen"/>. If the output is not a terminal, it
/// is printed as a table instead, and with <c>--json</c> as one line of JSON.
/// </remarks>
internal sealed class TopCommand : DpwaCommand
{
    private readonly WatchTarget _target = new();
    private readonly Option<double> _interval =
        Value("--interval", "SECONDS", "Time between updates.", 1.0).AtLeast(0.1).AtMostADay();
    private readonly Option<int> _rounds = Value<int>("--rounds", "N", "Exit after N updates. [default: run until interrupted]").AtLeast(0);
    // With the default, a worker that stops answering delays one update at most.
    private readonly Option<double?> _timeout = Value<double?>(
        "--timeout", "SECONDS",
        $"Time to wait for each worker's response. [default: --interval, clamped to 0.5-2; {RemoteRun.DefaultTimeoutSeconds} with a token]")
        .AtLeast(0.001).AtMostADay();
    private readonly Option<bool> _json = JsonOption("Print one JSON object per update.");

    public TopCommand()
        : base(
            "top",
            "Monitor the workers live in the terminal (press q to quit).",
            "dpwa top",
            "dpwa top token.txt --run lora-r16",
            "dpwa top --config cluster.yaml --interval 0.5",
            "dpwa top --rounds 60 --json > minute.jsonl")
    {
        _target.AddTo(this);
        AddOptions(_interval, _rounds, _timeout, _json);
    }

    protected override async Task<int> RunAsync(ParseResult arguments, CancellationToken ct)
    {
        int rounds = arguments.GetValue(_rounds);
        bool isJson = arguments.GetValue(_json);
        bool isTerminal = !isJson && !Console.IsOutputRedirected && Environment.GetEnvironmentVariable("TERM") is not "dumb";
        double interval = arguments.GetValue(_interval);
        using WatchedRun run = await _target.OpenAsync(arguments, arguments.GetValue(_timeout), Math.Clamp(interval, 0.5, 2), ct);
        if (!isTerminal) ReportClosedPipes();
        using var quit = new Quit(readsKeys: isTerminal && !Console.IsInputRedirected, ct);
        using TopScreen? screen = isTerminal ? new TopScreen(run.Title) : null;
        try
        {
            var events = new ClusterEvents();
            await foreach (ClusterView view in run.Watch.WatchAsync(TimeSpan.FromSeconds(interval), quit.Token))
            {
                IReadOnlyList<ClusterEvent> news = events.Next(view);
                if (isJson) Json.PrintLine(ViewJson.Of(view, run.Config, news));
                else if (screen is null) PrintLines(view, news);
                else screen.Show(view, news);

                // Without --rounds, the count starts at 0 and becomes negative, so the loop goes on.
                rounds--;
                if (rounds == 0) break;
            }
        }
        catch (OperationCanceledException) when (quit.Token.IsCancellationRequested)
        {
            // Ctrl-C or q.
        }
        catch (IOException) when (!isTerminal)
        {
            // The reader of the pipe, such as 'head', has ended.
        }

        return ExitCode.Ok;
    }

    /// <summary>Prints one table after another, for output that is not a terminal.</summary>
    private static void PrintLines(ClusterView view, IReadOnlyList<ClusterEvent> events)
    {
        Console.Out.WriteLine(view.At.ToLocalTime().ToString("yyyy-MM-dd HH:mm:ss"));
        StatusCommand.Print(view);
        foreach (ClusterEvent what in events) Console.Out.WriteLine(what.Text);
        Console.Out.WriteLine();
    }

    /// <summary>
    /// Makes writes to a closed pipe throw an <see cref="IOException"/>. .NET ignores such errors on standard output, so
    /// <c>dpwa top | head</c> would run forever.
    /// </summary>
    private static void ReportClosedPipes()
    {
        if (OperatingSystem.IsWindows()) return;
        const int standardOutput = 1;
        var stream = new FileStream(new SafeFileHandle(standardOutput, ownsHandle: false), FileAccess.Write, bufferSize: 0);
        // Files do not need this. They also need the shared file position, which this stream would not move.
        if (!stream.CanSeek) Console.SetOut(new StreamWriter(stream, Console.Out.Encoding) { AutoFlush = true });
    }
}
