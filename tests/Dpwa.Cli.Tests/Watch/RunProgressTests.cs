using Dpwa.Cli.Watch;

namespace Dpwa.Cli.Tests.Watch;

public sealed class RunProgressTests
{
    [Theory]
    [InlineData("w1   |  44%|####      | 352/800 [00:20<00:25, 17.6it/s]", "")]
    [InlineData("w1   | Epoch 1:  90%|######### | 90/100 [00:09<00:01, 10.0it/s]", ", about 30 s left")]
    [InlineData("w1   | Loading", ", about 30 s left")]
    public void The_time_left_is_not_repeated_beside_a_bar_for_the_whole_run(string bar, string details) =>
        Assert.Equal(details, new RunProgress(0.42, 30).Beside([bar]).Details);

    [Theory]
    [InlineData(2.19532, 1330.4, ", loss 2.195, 1,330 samples/s")]
    [InlineData(null, 0.25, ", 0.25 samples/s")]
    [InlineData(null, null, "")]
    public void The_progress_line_shows_loss_and_throughput_when_available(double? loss, double? rate, string text) =>
        Assert.Equal(text, new RunProgress(0.5, SecondsLeft: null) { Loss = loss, SamplesPerSecond = rate }.Details);
}
