using Dpwa.Cli.Run;

namespace Dpwa.Cli.Tests.Run;

/// <summary>The console shows a message once if several workers print it.</summary>
public sealed class OutputDeduplicationTests
{
    [Theory]
    [InlineData("1:slow|2:slow|3:slow|2:own", "1:slow|2:own")]
    [InlineData("1:again|2:again|2:again|1:again", "1:again|2:again")]
    [InlineData("1:warning|1:  detail|2:warning|2:  detail", "1:warning|1:  detail")]
    [InlineData("1:one|1:  detail|2:two|2:  detail", "1:one|1:  detail|2:two|2:  detail")]
    [InlineData("1:Error|2:Traceback (most recent call last):|2:Error", "1:Error|2:Traceback (most recent call last):|2:Error")]
    public void Only_whole_messages_that_another_worker_has_printed_are_left_out(string printed, string shown)
    {
        var common = new CommonLines();

        IEnumerable<string> kept = printed.Split('|').Where(line => !common.IsRepeated(new(line[..1], line[2..], IsError: true)));

        Assert.Equal(shown, string.Join('|', kept));
    }

    [Fact]
    public void Standard_output_is_shown_in_full()
    {
        var common = new CommonLines();

        Assert.DoesNotContain(["w1", "w2"], worker => common.IsRepeated(new(worker, "accuracy: 95 %", IsError: false)));
    }
}
