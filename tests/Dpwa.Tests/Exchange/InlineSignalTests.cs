using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using Dpwa.Execution;
using Dpwa.Transport.Rpc;

namespace Dpwa.Tests.Exchange;

public class InlineSignalTests
{
    /// <summary>
    /// The thread that ended a conversation once waited for the peer's next message: final merges took seconds, or left workers out.
    /// </summary>
    [Fact]
    public async Task A_flow_with_a_host_does_not_continue_on_the_thread_that_resumes_it()
    {
        var host = new Host();
        var handover = new InlineSignal(run: host.Run);
        bool hasContinued = false;
        Task flow = Wait();

        handover.Resume();

        Assert.False(hasContinued);
        await Assert.Single(host.Work)();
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
    public void If_a_method_ends_just_while_its_caller_begins_to_wait_the_caller_goes_on_at_once()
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
        public List<Func<ValueTask>> Work { get; } = [];

        public TimeProvider Time => TimeProvider.System;

        public void Run(Func<ValueTask> work) => Work.Add(work);

        public ValueTask<IDuplex> ConnectAsync(WorkerAddress peer) => throw new NotSupportedException();
    }
}
