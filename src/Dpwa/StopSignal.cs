using System.Reflection;
using System.Runtime.InteropServices;
using Dpwa.Monitoring;
using Dpwa.Transport.Sockets;

namespace Dpwa;

/// <summary>Exposes Ctrl-C, SIGTERM and SIGHUP (a closed terminal) as a cancellation token, for a graceful shutdown.</summary>
/// <remarks>
/// Use it to handle preemption. After a signal, Dpwa's loops end, and the final merge leaves the run to the workers that still train.
/// Schedulers send SIGTERM first and kill the process later, usually after 30 seconds. In a hosted service, use the host's token instead.
/// </remarks>
/// <example><code>using var training = DpwaTraining.Join(net, optimizer, loader, epochs: 10, cancellationToken: StopSignal.Token);
/// foreach (int epoch in training.Epochs)
/// {
///     foreach (var batch in training.Loader)
///         training.Step(Backward(batch));
///     if (training.IsMain || training.IsCanceled)
///         TorchCheckpoint.Save("checkpoint.safetensors", training);
/// }
/// training.Finish().Save("model.dat", path =&gt; net.save(path));</code></example>
public static class StopSignal
{
    /// <summary>
    /// The time within which a second Ctrl-C counts as the same request; a later one ends the process immediately.
    /// <c>timeout</c> signals its child and then the whole process group.
    /// </summary>
    private static readonly TimeSpan DebounceTime = TimeSpan.FromSeconds(1);

    private static readonly TimeSpan HandlerGracePeriod = TimeSpan.FromMilliseconds(200);

    private static readonly CancellationTokenSource Source = new();
    private static readonly Lazy<PosixSignalRegistration[]> Handlers = new(Register);
    private static PosixSignalRegistration[]? s_initHandlers;
    private static IDisposable? s_stopEvent;
    private static long s_first;

    /// <summary>
    /// A token that is cancelled by the first signal. After you first read this property, the first signal no longer
    /// terminates the process, so your program must exit on its own.
    /// </summary>
    public static CancellationToken Token
    {
        get
        {
            _ = Handlers.Value;
            return Source.Token;
        }
    }

    /// <summary>Returns true if a worker with this token must leave its run; otherwise, false.</summary>
    internal static bool Cancels(CancellationToken token) => token.IsCancellationRequested || Source.IsCancellationRequested;

    /// <summary>Returns how long a call with this token may block before it checks <see cref="Cancels"/> again.</summary>
    internal static TimeSpan LimitFor(CancellationToken token) =>
        token.CanBeCanceled || Handlers.IsValueCreated ? TimeSpan.FromMilliseconds(100) : Timeout.InfiniteTimeSpan;

    /// <summary>
    /// Adds signal handlers if this is the first process of a container. Without a handler, Linux ignores the signals
    /// for that process.
    /// </summary>
    internal static void HandleSignalsAsInit()
    {
        // Without an entry assembly, the host is a program in another language, which handles signals itself.
        if (Environment.ProcessId == 1 && Assembly.GetEntryAssembly() is not null)
            s_initHandlers ??=
            [
                EndUnlessCancelled(PosixSignal.SIGINT, 128 + 2),
                EndUnlessCancelled(PosixSignal.SIGTERM, 128 + 15),
                EndUnlessCancelled(PosixSignal.SIGHUP, 128 + 1),
            ];
    }

    // An ignored signal, such as SIGHUP under nohup, stays ignored: .NET respects that.
    private static PosixSignalRegistration[] Register()
    {
        TerminalWriter.Protect();
        if (OperatingSystem.IsWindows() && Environment.GetEnvironmentVariable(StopEvent.Variable) is { Length: > 0 } name)
            s_stopEvent = StopEvent.Listen(name, () => Request(forcesExit: false));
        return [Handle(PosixSignal.SIGINT), Handle(PosixSignal.SIGTERM), Handle(PosixSignal.SIGHUP)];
    }

    private static PosixSignalRegistration EndUnlessCancelled(PosixSignal signal, int exitCode) =>
        PosixSignalRegistration.Create(signal, context =>
        {
            // The program's own handlers run after this one and may cancel the signal to shut down in an orderly way.
            DedicatedTimers.Instance.CreateTimer(End, state: null, HandlerGracePeriod, Timeout.InfiniteTimeSpan);

            void End(object? state)
            {
                if (!context.Cancel)
                    Environment.Exit(exitCode);
            }
        });

    private static PosixSignalRegistration Handle(PosixSignal signal) => PosixSignalRegistration.Create(signal, static context =>
    {
        // Only a repeated Ctrl-C forces an exit. Slurm repeats SIGTERM at the time limit, while the program may be saving.
        context.Cancel = Request(forcesExit: context.Signal is PosixSignal.SIGINT);

        // Windows ends a program whose console is closed when this method returns, or after 5 seconds.
        if (OperatingSystem.IsWindows() && context.Signal is not PosixSignal.SIGINT)
            Thread.CurrentThread.Join();
    });

    /// <summary>Cancels the token. Returns false if the process should end immediately, because the user asks again.</summary>
    private static bool Request(bool forcesExit)
    {
        long now = TimeProvider.System.GetTimestamp();
        bool isFirst = Interlocked.CompareExchange(ref s_first, now, 0) == 0;
        if (isFirst)
        {
            Source.Cancel();
            return true;
        }

        return !forcesExit || TimeProvider.System.GetElapsedTime(s_first, now) < DebounceTime;
    }
}
