using Dpwa.Cli.Run.Processes;

namespace Dpwa.Cli;

/// <summary>The exit codes of all commands, and those of the processes that they start.</summary>
internal static class ExitCode
{
    public const int Ok = 0;

    /// <summary>The command ran, and the result is a failure.</summary>
    public const int Failed = 1;

    /// <summary>The arguments or the configuration are invalid. Nothing was done.</summary>
    public const int Usage = 2;

    // Of a process that did not handle Ctrl-C (STATUS_CONTROL_C_EXIT), or that Process.Kill has ended.
    private const int WindowsControlC = unchecked((int)0xC000013A);
    private const int WindowsKilled = -1;

    /// <summary>Returns the exit code of a process that was ended by a signal.</summary>
    public static int BySignal(int signal)
    {
        if (!OperatingSystem.IsWindows()) return 128 + signal;
        return signal == Libc.SigInt ? WindowsControlC : WindowsKilled;
    }

    /// <summary>Describes an exit code: <c>exit code 3</c>, <c>SIGSEGV (crashed)</c>.</summary>
    public static string Describe(int exitCode) => exitCode switch
    {
        _ when OperatingSystem.IsWindows() => exitCode < 0 ? $"exit code 0x{exitCode:X8}" : $"exit code {exitCode}",
        126 => "exit code 126 (not executable)",
        127 => "exit code 127 (program not found)",
        128 + 1 => "SIGHUP",
        128 + 2 => "SIGINT",
        128 + 3 => "SIGQUIT",
        128 + 4 => "SIGILL (crashed)",
        128 + 6 => "SIGABRT (crashed)",
        128 + 8 => "SIGFPE (crashed)",
        128 + 9 => "SIGKILL (killed, or out of memory)",
        128 + 11 => "SIGSEGV (crashed)",
        128 + 13 => "SIGPIPE",
        128 + 15 => "SIGTERM",
        _ => $"exit code {exitCode}",
    };
}
