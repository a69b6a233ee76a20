using Dpwa.Membership;
using Dpwa.Storage;
using Dpwa.Tests.Shared;
using Dpwa.Training;

namespace Dpwa.Tests.Training;

public class EndMarkersTests
{
    [Theory]
    [InlineData(1, "w1")]
    [InlineData(2, "w1")]
    [InlineData(3, null)]
    public void The_end_of_a_training_does_not_end_a_later_one(byte number, string? saver)
    {
        using var folder = new TemporaryFolder();
        var markers = new EndMarkers(new StateStore(folder.Location));
        markers.Write(["w2"], new RunId(Value: 7, Number: 2, RunPrecedence.Ended), "w1");

        Assert.Equal(saver, markers.Take("w2", run: null, number));
    }
}
