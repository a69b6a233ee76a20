using Dpwa.Monitoring;
using Microsoft.Extensions.Logging.Abstractions;

namespace Dpwa.Tests.Monitoring;

public sealed class WorkerLogTests
{
    private readonly WorkerLog _log = new(NullLogger.Instance);

    [Fact]
    public void A_peer_that_invents_subjects_causes_a_limited_number_of_lines_and_silences_no_other_topic()
    {
        int lines = Enumerable.Range(0, 100_000).Count(subject => _log.Once("other run", $"{subject}") is not null);

        Assert.Equal(WorkerLog.MaxSubjects + 1, lines);
        Assert.NotNull(_log.Once("duplicate", "w2"));
    }

    [Fact]
    public void Subjects_beyond_the_limit_are_logged_ever_more_rarely()
    {
        int lines = Enumerable.Range(0, WorkerLog.MaxSubjects + 8).Count(subject => _log.Sometimes("refused", $"{subject}") is not null);

        // These are the 1st, 2nd, 4th and 8th of them.
        Assert.Equal(WorkerLog.MaxSubjects + 4, lines);
    }
}
