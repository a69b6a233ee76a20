using Dpwa.Configuration.Launchers;
using Dpwa.Monitoring;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Configuration.Launchers;

public sealed class ReservedGpusTests
{
    [Theory]
    [InlineData("1", "0", 1)]
    [InlineData("1", null, 1)]
    [InlineData("2,3", "3", 0)]
    [InlineData("1", "", 0)]
    [InlineData(null, "0", 0)]
    public void A_worker_warns_if_it_sees_GPUs_that_are_not_its_own(string? reserved, string? visible, int warnings)
    {
        var logs = new RecordingLogs();
        var here = new LaunchEnvironment { Variable = name => name == ReservedGpus.Variable ? reserved : visible };

        ReservedGpus.WarnIfReplaced(here, logs);

        Assert.Equal(warnings, logs.Of(nameof(LogMessages.SeesOtherGpus)).Length);
    }
}
