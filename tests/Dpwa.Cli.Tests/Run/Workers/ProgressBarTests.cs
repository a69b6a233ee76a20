using Dpwa.Cli.Output;
using Dpwa.Cli.Run;
using Dpwa.Cli.Run.Workers;
using Dpwa.Cli.Tests.Support;

namespace Dpwa.Cli.Tests.Run.Workers;

/// <summary>Tests how the progress bars of workers become one line each, with the sequences that tqdm writes.</summary>
public class ProgressBarTests
{
    private static readonly TimeSpan Later = 2 * OutputScreen.SettleTime;

    private readonly OutputScreen _screen = new();

    [Fact]
    public void A_line_that_was_shown_as_a_bar_is_not_shown_again()
    {
        Assert.SkipUnless(Console.IsOutputRedirected, "A terminal shows bars in place.");
        var bar = new WorkerBars("w1", ["loss 1"], IsError: false);
        var line = new WorkerOutput("w1", "loss 1", IsError: false);
        LaunchEvent[] events = [bar, bar with { Time = bar.Time.AddHours(1) }, line, line with { Text = "other" }, line];

        Assert.Matches(
            @"^w1 .*loss 1\s+w1 .*other\s+w1 .*loss 1\s+$", Command.OutputOf(() => Array.ForEach(events, new LaunchText().Show)));
    }

    [Fact]
    public void A_bar_is_redrawn_and_only_its_last_state_becomes_a_line()
    {
        Assert.Equal(["loading"], _screen.Write("loading\n\r  0%\r 50%   ", TimeSpan.Zero));
        Assert.Equal([" 50%"], _screen.Bars);

        Assert.Empty(_screen.Write("\r100%\n", TimeSpan.Zero));
        Assert.Equal(["100%"], _screen.Write([], Later));
        Assert.Empty(_screen.Bars);
    }

    [Fact]
    public void A_second_bar_below_the_first_leaves_no_lines()
    {
        Assert.Empty(_screen.Write("\rtrain 10%\n\reval 0%\e[A", TimeSpan.Zero));
        Assert.Empty(_screen.Write("\n\reval 50%\e[A", Later));
        Assert.Equal(["train 10%", "eval 50%"], _screen.Bars);

        Assert.Empty(_screen.Write("\n\r        \e[A\rtrain 20%", 2 * Later));
        Assert.Equal(["train 20%"], _screen.Bars);
    }

    [Fact]
    public void A_line_follows_the_bar_above_it_at_once_and_keeps_its_empty_neighbors() =>
        Assert.Equal(["90%", "done", "", "bye"], _screen.Write("\r90%\ndone\r\n\nbye\n", TimeSpan.Zero));

    [Fact]
    public void The_last_state_of_a_worker_that_dies_is_kept()
    {
        _screen.Write("\r10%\r20%", TimeSpan.Zero);
        Assert.Equal(["20%"], _screen.End());
    }

    [Fact]
    public void A_footer_redraws_in_place_and_takes_at_most_half_of_the_screen()
    {
        using var terminal = new StringWriter();
        var footer = new Footer(terminal, () => 4);
        footer.Draw(["a", "b", "c"]);
        footer.Draw(["a", "b", "c"]);
        footer.Erase();
        Assert.Equal("\e[?7lb\e[K\r\nc\e[K\r\n\e[?7h\e[J\r\e[2A\e[?7l\e[?7h\e[J", terminal.ToString());
    }
}
