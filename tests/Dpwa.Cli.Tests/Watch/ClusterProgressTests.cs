using Dpwa.Cli.Watch;

namespace Dpwa.Cli.Tests.Watch;

public sealed class ClusterProgressTests
{
    [Theory]
    [InlineData(2.19532, 1330.4, ", loss 2.195, 1,330 samples/s")]
    [InlineData(null, 0.25, ", 0.25 samples/s")]
    [InlineData(null, null, "")]
    public void The_progress_line_shows_loss_and_throughput_when_available(double? loss, double? rate, string text) =>
        Assert.Equal(text, new ClusterProgress(0.5, SecondsLeft: null) { Loss = loss, SamplesPerSecond = rate }.Details);
}
