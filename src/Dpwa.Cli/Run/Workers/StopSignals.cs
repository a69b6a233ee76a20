using System.Runtime.InteropServices;
using Dpwa.Cli.Run.Processes;

namespace Dpwa.Cli.Run.Workers;

/// <summary>
/// Makes signals stop the workers of a group instead of ending this process, until it is disposed. Ctrl-C, SIGTERM and
/// a closed terminal ask the workers to end. A later Ctrl-C or SIGTERM, or SIGQUIT (Ctrl-\) at any time, kills them.
/// </summary>
internal sealed class StopSignals : IDisposable
{
    // 'timeout' signals the process and then its whole group, so one request may arrive twice.
    private static readonly TimeSpan DuplicateWindow = TimeSpan.FromSeconds(1);

    private readonly WorkerGroup _group;
    private readonly TimeProvider _time;
    private readonly List<IDisposable> _registrations;
    private readonly Lock _gate = new();
    private long? _firstSignalAt;

    /// <summary>Registers the signal handlers. Call this before the group runs.</summary>
    public StopSignals(WorkerGroup group, TimeProvider? time = null)
    {
        _group = group;
        _time = time ?? TimeProvider.System;
        PosixSignal[] signals = [PosixSignal.SIGINT, PosixSignal.SIGTERM, PosixSignal.SIGHUP, PosixSignal.SIGQUIT];
        _registrations = [.. signals.Select(signal => PosixSignalRegistration.Create(signal, OnSignal))];
        if (!OperatingSystem.IsWindows()) return;
        _registrations.Add(StopEvent.Listen(EventName(group.RunId, PosixSignal.SIGTERM), () => Handle(PosixSignal.SIGTERM)));
        _registrations.Add(StopEvent.Listen(EventName(group.RunId, PosixSignal.SIGQUIT), () => Handle(PosixSignal.SIGQUIT)));
    }

    /// <summary>
    /// The exit code of a process that a signal has ended, as shells and schedulers expect it: 130 for Ctrl-C, 143 for
    /// SIGTERM; null if no signal has arrived.
    /// </summary>
    public int? ExitCode { get; private set; }

    /// <summary>Returns the name of the <see cref="StopEvent"/> that replaces a signal from <c>dpwa stop</c> on Windows.</summary>
    public static string EventName(string runId, PosixSignal signal) => $"dpwa-{runId}-{signal}";

    public void Dispose() => _registrations.ForEach(registration => registration.Dispose());

    internal void Handle(PosixSignal signal)
    {
        lock (_gate)
        {
            // Shells report 128 plus the number of the signal. The values of PosixSignal are not those numbers.
            ExitCode ??= 128 + signal switch
            {
                PosixSignal.SIGHUP => 1,
                PosixSignal.SIGINT => 2,
                PosixSignal.SIGQUIT => 3,
                _ => 15,
            };
            _firstSignalAt ??= _time.GetTimestamp();
            bool isLaterRequest = _time.GetElapsedTime(_firstSignalAt.Value) >= DuplicateWindow;
            if (Kills(signal, isLaterRequest))
            {
                _group.Kill();
                return;
            }

            // Workers that save at the end handle SIGTERM, but rarely SIGHUP.
            _group.Stop(signal is PosixSignal.SIGINT ? Libc.SigInt : Libc.SigTerm);
        }
    }

    private void OnSignal(PosixSignalContext context)
    {
        context.Cancel = true;
        Handle(context.Signal);

        // When its console is closed, Windows ends this process as soon as this method returns. Wait, so that workers can still print.
        if (OperatingSystem.IsWindows() && context.Signal is PosixSignal.SIGHUP) _group.Ended.Wait();
    }

    private bool Kills(PosixSignal signal, bool isLaterRequest) => signal switch
    {
        PosixSignal.SIGQUIT => true,
        PosixSignal.SIGINT => isLaterRequest,

        // Slurm repeats SIGTERM at the end of the time limit, while the workers may be saving.
        PosixSignal.SIGTERM => isLaterRequest && !_group.IsUnderScheduler,
        _ => false,
    };
}
