using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using Dpwa.Execution;
using Dpwa.Transport.Rpc;

namespace Dpwa.Tests.Execution;

public class InlineSignalTests
{
    /// <summary>
    /// The thread that ended a conversation once waited for the peer's next message: final merges took seconds, or left workers out.
    /// </summary>
    [Fact]
    public async Task A_continuation_with_a_host_does_not_run_on_the_resuming_thread()
    {
        var host = new Host();
        var handover = new InlineSignal(run: host.Run);
        bool hasContinued = false;
        Task flow = Wait();

        handover.Resume();

        Assert.False(hasContinued);
        await Assert.Single(host.ContainedSteps)();
        await flow;
        Assert.True(hasContinued);

        async Task Wait()
        {
            await handover.WaitAsync();
            hasContinued = true;
        }
    }

    /// <summary>It once continued on the thread pool, so an exchange hung while the user's program kept that busy.</summary>
    [Fact]
    [SuppressMessage("Reliability", "CA2012", Justification = "Takes the steps of an await one by one.")]
    public void A_continuation_runs_inline_if_the_method_completes_as_it_is_awaited()
    {
        var handover = new InlineSignal();
        ValueTask<int> call = Method();
        Assert.False(call.IsCompleted);
        handover.Resume();

        int thread = 0;
        call.GetAwaiter().UnsafeOnCompleted(() => thread = Environment.CurrentManagedThreadId);

        Assert.Equal(Environment.CurrentManagedThreadId, thread);

        [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
        async ValueTask<int> Method()
        {
            await handover.WaitAsync();
            return 1;
        }
    }

    private sealed class Host : IHost
    {
        public List<Func<ValueTask>> ContainedSteps { get; } = [];

        public TimeProvider Time => TimeProvider.System;

        public void Run(Func<ValueTask> work) => ContainedSteps.Add(work);

        public ValueTask<IDuplex> ConnectAsync(WorkerAddress peer) => throw new NotSupportedException();
    }
}
