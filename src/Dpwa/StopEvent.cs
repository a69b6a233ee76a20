using System.Runtime.Versioning;

namespace Dpwa;

/// <summary>
/// Asks a process to end on Windows, where no process can send SIGTERM to another: the receiver waits for a named event,
/// which the sender sets. Unlike Ctrl-Break, this also reaches processes of another console or without one.
/// </summary>
[SupportedOSPlatform("windows")]
internal static class StopEvent
{
    /// <summary>The environment variable that tells a worker, and the processes that it starts, the name of its event.</summary>
    public const string Variable = "DPWA_STOP_EVENT";

    /// <summary>Calls <paramref name="onStop"/> when another process sets the event, until the result is disposed.</summary>
    public static IDisposable Listen(string name, Action onStop) =>
        new Listener(new EventWaitHandle(initialState: false, EventResetMode.ManualReset, GlobalName(name)), onStop);

    /// <summary>Sets the event. Returns false if no process listens.</summary>
    public static bool Send(string name)
    {
        if (!EventWaitHandle.TryOpenExisting(GlobalName(name), out EventWaitHandle? handle))
            return false;
        using (handle)
            return handle.Set();
    }

    // A global name lets 'dpwa stop' in an ssh session reach a run that was started on the desktop.
    private static string GlobalName(string name) => $@"Global\{name}";

    private sealed class Listener(EventWaitHandle handle, Action onStop) : IDisposable
    {
        private readonly RegisteredWaitHandle _registration = ThreadPool.RegisterWaitForSingleObject(
            handle, (_, _) => onStop(), state: null, Timeout.Infinite, executeOnlyOnce: true);

        public void Dispose()
        {
            _registration.Unregister(null);
            handle.Dispose();
        }
    }
}
