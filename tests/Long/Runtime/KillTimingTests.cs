using Dpwa.Tests.FinalMerge;
using Dpwa.Tests.Storage;

namespace Dpwa.Long.Tests.Runtime;

/// <summary>Kills workers at every moment of a final merge, and a process in many places of a checkpoint.</summary>
public class KillTimingTests
{
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Survivors_merge_whenever_one_worker_is_killed(bool silently) => FinalMergeTests.Kill(silently, every: 1);

    [Fact]
    public async Task A_process_killed_while_it_saves_leaves_a_checkpoint_that_loads()
    {
        using var tests = new DurabilityTests();
        await tests.KillAsync(cycles: 24);
    }
}
