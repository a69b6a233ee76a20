using System.Diagnostics;

namespace Dpwa.Cli.Run.Processes;

/// <summary>Finds programs, and says how to start them.</summary>
internal static class Programs
{
    private const UnixFileMode Executable = UnixFileMode.UserExecute | UnixFileMode.GroupExecute | UnixFileMode.OtherExecute;

    /// <summary>A Perl script that replaces the <c>setsid</c> command, which macOS lacks.</summary>
    private const string PerlSetsid = "use POSIX (); POSIX::setsid(); exec { $ARGV[0] } @ARGV or die \"$ARGV[0]: $!\\n\";";

    private static readonly string[]? SessionPrefix = FindSessionPrefix();

    /// <summary>Gets whether <see cref="InSession"/> starts a session. Windows has none.</summary>
    public static bool HasSessions => SessionPrefix is not null;

    /// <summary>
    /// Returns the full path of a command, as a shell finds it: the given path, or the first match on the PATH. Returns null
    /// if there is none.
    /// </summary>
    public static string? Find(string command)
    {
        bool isPath = command.Contains(Path.DirectorySeparatorChar) || command.Contains(Path.AltDirectorySeparatorChar);
        string[] folders = isPath ? [""] : Variable("PATH", Path.PathSeparator);
        return folders.SelectMany(folder => FileNames(command), Path.Combine).Select(Path.GetFullPath).FirstOrDefault(IsProgram);
    }

    /// <summary>Starts this program again. If this process runs <c>dotnet program.dll</c>, the command starts with both.</summary>
    public static ProcessStartInfo Again(IEnumerable<string> arguments)
    {
        string self = Environment.ProcessPath
            ?? throw new LaunchException("Cannot start a dpwa subprocess: the path of the dpwa executable is unknown.");
        string[] program = Path.GetFileNameWithoutExtension(self) == "dotnet" ? [Environment.GetCommandLineArgs()[0]] : [];
        return Redirected([self, .. program, .. arguments]);
    }

    /// <summary>
    /// Starts a program in a new session. It can then be signaled together with all its child processes, and Ctrl-C in a
    /// terminal reaches only this process. <c>setsid</c> (Linux) and perl (macOS) replace themselves with the program, so
    /// the process id stays the same.
    /// </summary>
    public static ProcessStartInfo InSession(IEnumerable<string> command)
    {
        ProcessStartInfo start = Redirected([.. SessionPrefix ?? [], .. command]);
        start.RedirectStandardError = true;
        return start;
    }

    private static ProcessStartInfo Redirected(string[] command) =>
        new(command[0], command[1..]) { UseShellExecute = false, RedirectStandardInput = true, RedirectStandardOutput = true };

    private static string[]? FindSessionPrefix()
    {
        if (OperatingSystem.IsWindows()) return null;
        if (Find("setsid") is { } setsid) return [setsid];
        if (Find("perl") is { } perl) return [perl, "-e", PerlSetsid];
        return null;
    }

    private static IEnumerable<string> FileNames(string command)
    {
        if (!OperatingSystem.IsWindows()) return [command];
        // A dot may belong to the name, as in "train.v2".
        string[] asGiven = Path.HasExtension(command) ? [command] : [];
        return [.. asGiven, .. Variable("PATHEXT", ';').Select(extension => command + extension)];
    }

    private static string[] Variable(string name, char separator) =>
        (Environment.GetEnvironmentVariable(name) ?? "").Split(separator, StringSplitOptions.RemoveEmptyEntries);

    private static bool IsProgram(string path) =>
        File.Exists(path) && (OperatingSystem.IsWindows() || (File.GetUnixFileMode(path) & Executable) != UnixFileMode.None);
}
