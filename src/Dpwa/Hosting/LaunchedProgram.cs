using System.Diagnostics.CodeAnalysis;
using Dpwa.Join;
using Dpwa.Configuration;
using Dpwa.Configuration.Launchers;
using Dpwa.Monitoring;
using Dpwa.Storage;
using Microsoft.Extensions.Logging;

namespace Dpwa.Hosting;

/// <summary>This process as one of the programs in a command of <c>dpwa run</c>. It keeps the <see cref="CommandHistory"/>.</summary>
/// <remarks>
/// A shell may stand between the launcher and the program, so only the program itself can report that it has succeeded. It holds a lock
/// from its first training until then, or until it dies.
/// </remarks>
/// <param name="worker">The name of the worker whose command this is.</param>
/// <param name="store">The folder of that worker's history.</param>
/// <param name="start">Identifies the start of the command.</param>
[SuppressMessage("Design", "CA1001", Justification = "The lock lasts as long as the process.")]
internal sealed class LaunchedProgram(string worker, StateStore store, string start)
{
    /// <summary>The environment variable with which the launcher names the folder of the history.</summary>
    public const string Variable = "DPWA_HISTORY";

    private readonly Lock _gate = new();
    private FileStream? _lock;
    private CommandHistory? _history;

    /// <summary>The history that the previous program has left, until the user has been told what follows from it.</summary>
    private CommandHistory? _inherited;

    /// <summary>The state to pass to the next program on success; null before the first training and after the success.</summary>
    private (byte Number, bool HasEnded, string? RemoteSaver)? _next;

    /// <summary>This process; null unless <c>dpwa run</c> has started it.</summary>
    public static LaunchedProgram? OfThisProcess { get; } = FromEnvironment();

    public string Worker => worker;

    public bool HasBegun => _history is not null;

    /// <summary>The number of this program's first training.</summary>
    public byte FirstNumber { get; private set; } = 1;

    /// <summary>Whether the previous program of the command has failed, or has left its training without a final merge.</summary>
    public bool IsRetry { get; private set; }

    /// <summary>The latest training of the command before it was restarted; 0 if it was not, or has reached that again.</summary>
    public byte LatestBeforeRestart => _history is { IsCatchingUp: true } history ? history.Latest : (byte)0;

    /// <summary>Takes this program's place in the command, before its first training. Further calls do nothing.</summary>
    /// <param name="commandLine">Tells the program from the others of the command; empty if it must never be skipped.</param>
    /// <returns>false if the program must exit with 0, because it has succeeded before a restart and a later one has trained.</returns>
    /// <exception cref="DpwaConfigurationException">Another program of the command is running.</exception>
    public bool Begin(string commandLine)
    {
        lock (_gate)
        {
            if (HasBegun)
                return true;
            LockCommand();
            _inherited = CommandHistory.Of(start, CommandHistory.In(store));
            string hash = commandLine is "" ? "" : StateStore.Hash($"{WorkingDirectory.OrEmpty}\n{commandLine}");
            CommandHistory history = _inherited.WithProgram(hash);
            FirstNumber = history.Number;
            IsRetry = _inherited.IsUnfinished;

            if (history.NumberAfterSkip is not { } next)
            {
                Store(history);
                return true;
            }

            Store(history.WithSuccess(next, remoteSaver: null));
            _lock?.Dispose();
            return false;
        }
    }

    /// <summary>Calls <see cref="Begin"/> for a .NET program, whose exit the engine can both cause and see.</summary>
    public void BeginOrExit(ILogger log)
    {
        if (HasBegun)
            return;
        bool mustTrain = Begin(Environment.CommandLine);
        if (!mustTrain)
        {
            log.SkipsProgram();
            Environment.Exit(0);
        }

        // A crash or a signal ends the process without this event.
        AppDomain.CurrentDomain.ProcessExit += (_, _) =>
        {
            if (Environment.ExitCode == 0)
                Succeed();
        };

        // The runtime would abort, and the launcher would report a crash instead of the user's mistake.
        AppDomain.CurrentDomain.UnhandledException += (_, unhandled) =>
        {
            if (unhandled.ExceptionObject is not Exception error || !IsRefusal(error))
                return;
            StandardError.Instance.ProgramFailed(error is DpwaException ? $"{error}" : error.Message);
            Environment.Exit(1);
        };
    }

    /// <summary>Warns once if the previous program has left this one a problem.</summary>
    public void WarnOfPredecessor(ILogger log)
    {
        CommandHistory? inherited = Interlocked.Exchange(ref _inherited, null);
        if (inherited is { IsUnfinished: true })
            log.RetriesTraining(FirstNumber);
        if (inherited is { RemoteSaver: { } saver })
            log.PreviousProgramSavedElsewhere(saver);
    }

    public void BeginTraining(byte number)
    {
        lock (_gate)
        {
            _next = (number, HasEnded: false, RemoteSaver: null);
            Store(_history!.WithTraining(number));
        }
    }

    /// <summary>Notes the progress of a training, so that a later start of the command does not begin it again.</summary>
    public void NoteProgress(byte number, double progress)
    {
        if (!ExperimentCheck.IsWorthKeeping(progress) || _history!.KnowsOfProgress(number))
            return;
        lock (_gate)
            Store(_history with { Advanced = new AdvancedTraining(number, start) });
    }

    /// <summary>Returns true if an earlier start of the command has taken a training so far that it must not begin again.</summary>
    public bool HadAdvanced(byte number) => _history?.Advanced is { } advanced && advanced.Number == number && advanced.Start != start;

    /// <summary>Notes the end of a training, which counts only if this program succeeds or begins another.</summary>
    /// <param name="nextNumber">The number of the training after it.</param>
    /// <param name="remoteSaver">See <see cref="CommandHistory.RemoteSaver"/>.</param>
    public void EndTraining(byte nextNumber, string? remoteSaver)
    {
        lock (_gate)
        {
            if (_next is not null)
                _next = (nextNumber, HasEnded: true, remoteSaver);
        }
    }

    /// <summary>Lets the next program go on with the next training. Call it when the process exits without an error.</summary>
    public void Succeed()
    {
        lock (_gate)
        {
            if (_next is not { } next)
                return;
            _next = null;
            Store(_history!.WithSuccess(next.Number, next.RemoteSaver) with { IsUnfinished = !next.HasEnded });
            _lock?.Dispose();
        }
    }

    /// <summary>Returns true for Dpwa's own exceptions, and for the standard ones with which it rejects a call.</summary>
    private static bool IsRefusal(Exception error)
    {
        bool isFromDpwa = error.Source is "Dpwa" or "Dpwa.TorchSharp";
        return error is DpwaException || (isFromDpwa && error is InvalidOperationException or ArgumentException);
    }

    private static LaunchedProgram? FromEnvironment()
    {
        string? folder = Environment.GetEnvironmentVariable(Variable);
        string? name = Environment.GetEnvironmentVariable("DPWA_NAME");
        string? startedAt = Environment.GetEnvironmentVariable(WorkerReports.StartVariable);
        if (string.IsNullOrEmpty(folder) || name is null || startedAt is null)
            return null;
        return new LaunchedProgram(name, new StateStore(folder), startedAt);
    }

    private void Store(CommandHistory history)
    {
        _history = history;
        history.Write(store);
    }

    private void LockCommand()
    {
        try
        {
            // On Linux, forked children such as those of a data loader inherit the lock of a whole file, and may outlive a program that
            // is killed. They do not inherit the lock of a range.
            FileShare share = OperatingSystem.IsLinux() ? FileShare.ReadWrite : FileShare.None;
            Directory.CreateDirectory(store.Folder);
            _lock = new FileStream(store.PathOf("program.lock"), FileMode.OpenOrCreate, FileAccess.ReadWrite, share);
            if (OperatingSystem.IsLinux())
                _lock.Lock(0, 1);
        }
        catch (IOException e) when (StateStore.IsLocked(e))
        {
            _lock?.Dispose();
            WorkerReports.OfThisProcess?.Mark(worker, WorkerMark.RanTwoPrograms);
            throw LaunchEnvironment.Wrong($"This program cannot train as {worker}, because another program of the same command has begun "
                + "to train and is still running. Run them one after the other, or give each its own 'dpwa run'.");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // A file system without locks must not prevent the training. Two workers at once still cannot open the same port.
        }
    }
}
