using System.Runtime.CompilerServices;
using System.Runtime.ExceptionServices;
using System.Threading.Tasks.Sources;

namespace Dpwa.Execution;

/// <summary>
/// An async method builder that pools its state machines globally, so that a warm exchange allocates nothing. .NET's
/// <see cref="PoolingAsyncValueTaskMethodBuilder{TResult}"/> pools per thread and core, which fails when a method starts on
/// the training thread and ends on a connection's thread. The execution context does not flow.
/// </summary>
internal struct ReusingMethodBuilder<TResult>
{
    private Frame? _frame;
    private TResult? _result;
    private Exception? _failure;

    public readonly ValueTask<TResult> Task
    {
        get
        {
            if (_frame is { } frame)
                return new(frame, token: 0);
            if (_failure is { } failure)
                return ValueTask.FromException<TResult>(failure);
            return new(_result!);
        }
    }

    public static ReusingMethodBuilder<TResult> Create() => default;

    public readonly void Start<TMachine>(ref TMachine machine)
        where TMachine : IAsyncStateMachine => machine.MoveNext();

    public readonly void SetStateMachine(IAsyncStateMachine machine)
    {
        // Only for builders that box the machine themselves.
    }

    public void SetResult(TResult result)
    {
        if (_frame is null)
            _result = result;
        else
            _frame.End(result, failure: null);
    }

    public void SetException(Exception failure)
    {
        if (_frame is null)
            _failure = failure;
        else
            _frame.End(default, failure);
    }

    public void AwaitOnCompleted<TAwaiter, TMachine>(ref TAwaiter awaiter, ref TMachine machine)
        where TAwaiter : INotifyCompletion
        where TMachine : IAsyncStateMachine => awaiter.OnCompleted(FrameOf(ref machine).Continue);

    public void AwaitUnsafeOnCompleted<TAwaiter, TMachine>(ref TAwaiter awaiter, ref TMachine machine)
        where TAwaiter : ICriticalNotifyCompletion
        where TMachine : IAsyncStateMachine => awaiter.UnsafeOnCompleted(FrameOf(ref machine).Continue);

    /// <summary>Moves the state machine, which contains this builder, from the stack to a pooled frame at its first await.</summary>
    private Frame FrameOf<TMachine>(ref TMachine machine)
        where TMachine : IAsyncStateMachine
    {
        if (_frame is null)
        {
            Frame<TMachine> frame = Frame<TMachine>.Free.Rent();
            _frame = frame;
            frame.Machine = machine;
        }

        return _frame;
    }

    /// <summary>
    /// The pooled state of one call. It avoids <see cref="ManualResetValueTaskSourceCore{TResult}"/>, which queues the
    /// continuation to the thread pool if completion races with the await. The user's program may keep that pool busy.
    /// </summary>
    private abstract class Frame : InlineSignal, IValueTaskSource<TResult>
    {
        private (TResult? Result, Exception? Failure) _end;

        protected Frame() => Continue = MoveNext;

        public Action Continue { get; }

        public void End(TResult? result, Exception? failure)
        {
            _end = (result, failure);
            Resume();
        }

        public ValueTaskSourceStatus GetStatus(short token)
        {
            if (!IsSet)
                return ValueTaskSourceStatus.Pending;
            return _end.Failure is null ? ValueTaskSourceStatus.Succeeded : ValueTaskSourceStatus.Faulted;
        }

        public TResult GetResult(short token)
        {
            (TResult? result, Exception? failure) = _end;
            _end = default;
            TryReset();
            Return();
            if (failure is not null)
                ExceptionDispatchInfo.Throw(failure);
            return result!;
        }

        protected abstract void MoveNext();

        protected abstract void Return();
    }

    private sealed class Frame<TMachine> : Frame
        where TMachine : IAsyncStateMachine
    {
        public static readonly Pool<Frame<TMachine>> Free = new(static () => new());

        private TMachine _machine = default!;

        public ref TMachine Machine => ref _machine;

        protected override void MoveNext() => _machine.MoveNext();

        protected override void Return()
        {
            _machine = default!;
            Free.Return(this);
        }
    }
}
