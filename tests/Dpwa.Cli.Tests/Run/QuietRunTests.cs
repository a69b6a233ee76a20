using Dpwa.Cli.Output;
using Dpwa.Cli.Run;
using Dpwa.Cli.Run.Workers;
using Dpwa.Cli.Tests.Support;

namespace Dpwa.Cli.Tests.Run;

/// <summary>The console shows Dpwa's messages as its own, once, and by their level.</summary>
public sealed class QuietRunTests
{
    private static readonly LaunchEvent[] Events =
    [
        new WorkerStarted("w1", ProcessId: 7, Cpus: null, Restarts: 0),
        new WorkerOutput("w1", "Loading... dpwa: debug: This worker stands by.", IsError: true),
        new WorkerOutput("w1", "dpwa: 2 workers share 800 steps.", IsError: true),
        new WorkerOutput("w2", "     dpwa: 2 workers share 800 steps.", IsError: true),
        new WorkerOutput("w1", "loss 3.1", IsError: false),
        new WorkerOutput("w1", "dpwa: warning: This worker has lost its relay.", IsError: true),
        new WorkerOutput("w2", "dpwa: warning: This worker has lost its relay.", IsError: false),
        new WorkerExited("w1", 0, WorkerOutcome.Succeeded),
    ];

    [Fact]
    public void A_message_appears_once_unless_it_is_about_its_worker()
    {
        string[] expected =
        [
            "w1   | Loading...",
            "dpwa | 2 workers share 800 steps.",
            "w1   | loss 3.1",
            "dpwa | Warning: w1 has lost its relay.",
            "dpwa | Warning: w2 has lost its relay.",
        ];
        Assert.Equal(expected, Shown(isVerbose: false));
    }

    [Fact]
    public void Verbose_output_adds_the_debug_messages() => Assert.Equal(
        ["dpwa | w1 started (pid 7).", "dpwa | [w1] w1 stands by.", "dpwa | w1 finished."],
        Shown(isVerbose: true).Except(Shown(isVerbose: false)));

    [Theory]
    [InlineData("one two three", "one two three")]
    [InlineData("one two three four five six", "one two three|  four five|  six")]
    [InlineData("  w1    500  included", "  w1    500|  included")]
    [InlineData("Saved: /a/very/long/path/to/it now", "Saved:|  /a/very/long/path/to/it|  now")]
    public void A_long_message_is_broken_between_words(string text, string rows) =>
        Assert.Equal(rows, string.Join('|', WordWrap.Rows(text, width: 13)));

    private static string[] Shown(bool isVerbose)
    {
        Assert.SkipUnless(Console.IsOutputRedirected && Console.IsErrorRedirected, "A terminal gets colors and another separator.");
        TextWriter errors = Console.Error;
        string output = Command.OutputOf(() =>
        {
            Console.SetError(Console.Out);
            Array.ForEach(Events, new LaunchText(isVerbose).Show);
        });
        Console.SetError(errors);
        return output.ReplaceLineEndings("\n").TrimEnd().Split('\n');
    }
}
