using System.Diagnostics;
using Dpwa.Cli.Run.Processes;
using Dpwa.Cli.Run.Workers;
using Microsoft.Win32.SafeHandles;

namespace Dpwa.Cli.Run;

/// <summary>
/// Moves a run to the background. <see cref="StartAsync"/> starts this program again and shows its output while it
/// validates everything. The new process then calls <see cref="Enter"/> and continues without a terminal. So users see
/// errors immediately, with the exit code.
/// </summary>
internal static class BackgroundRun
{
    // This line is not output. It tells the first process that the program now runs in the background.
    private const string Mark = "\u0004";

    /// <returns>0 if the program is running in the background; otherwise, its exit code.</returns>
    public static async Task<int> StartAsync(IReadOnlyList<string> arguments)
    {
        ProcessStartInfo start = Programs.Again(arguments);
        start.RedirectStandardError = true;
        start.CreateNoWindow = true;
        using Process process = Process.Start(start)!;
        process.StandardInput.Close();
        process.ErrorDataReceived += (_, line) =>
        {
            if (line.Data is not null) Console.Error.WriteLine(line.Data);
        };
        process.BeginErrorReadLine();
        while (await process.StandardOutput.ReadLineAsync() is { } line)
        {
            if (line == Mark) return ExitCode.Ok;
            Console.Out.WriteLine(line);
        }

        await process.WaitForExitAsync();
        return process.ExitCode;
    }

    /// <summary>Detaches this process from the terminal. Its output goes to the log from now on.</summary>
    public static void Enter(string logFile, bool appends)
    {
        // Leave the terminal before the first process ends: 'ssh -t' closes it then, and the signal would stop this run.
        if (!OperatingSystem.IsWindows()) _ = Libc.SetSid();
        Console.Out.WriteLine(Mark);
        Console.Out.Flush();
        if (!OperatingSystem.IsWindows())
        {
            using SafeFileHandle nothing = File.OpenHandle("/dev/null", FileMode.Open, FileAccess.Read);
            _ = Libc.Dup2((int)nothing.DangerousGetHandle(), 0);
            // The runtime writes its last message here if it crashes.
            using FileStream log = OpenForRuntime(logFile, appends ? FileMode.Append : FileMode.Create);
            foreach (int output in new[] { 1, 2 }) _ = Libc.Dup2((int)log.SafeFileHandle.DangerousGetHandle(), output);
        }

        var writer = TextWriter.Synchronized(new LogFile(logFile, appends));
        Console.SetOut(writer);
        Console.SetError(writer);
    }

    private static FileStream OpenForRuntime(string logFile, FileMode mode)
    {
        try
        {
            return new(logFile, mode, FileAccess.Write, FileShare.ReadWrite | FileShare.Delete);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return new("/dev/null", FileMode.Open, FileAccess.Write);
        }
    }
}
