using Dpwa.Transport.Streams;

namespace Dpwa.Tests.Transport.Streams;

public class SequenceTrackerTests
{
    [Theory]
    [InlineData(1, 0)]
    [InlineData(2, 0.85)]
    public void The_missed_share_is_that_of_most_senders(int lossySenders, double expected)
    {
        var tracker = new SequenceTracker();
        for (int arrival = 0; arrival < 100; arrival++)
        {
            for (int sender = 0; sender < 3; sender++)
                Assert.True(tracker.IsNew((ulong)sender, (ushort)(arrival * (sender < lossySenders ? 8 : 1))));
        }

        Assert.Equal(expected, tracker.MissedShare, 0.03);
    }
}
