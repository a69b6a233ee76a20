using Dpwa.Cli.Run.Processes;

namespace Dpwa.Cli.Run;

/// <summary>Turns the command that a user has typed, such as <c>train.py --lr 3</c>, into one that the system can start.</summary>
internal static class WorkerCommand
{
    /// <summary>Returns the command with the full path of its executable or its interpreter as the first word.</summary>
    /// <param name="command">The program and its arguments.</param>
    /// <param name="prefersExecutable">Whether an executable script chooses its own interpreter, as it does in a shell.</param>
    /// <exception cref="LaunchException">The program or its interpreter does not exist.</exception>
    public static string[] Resolve(IReadOnlyList<string> command, bool prefersExecutable)
    {
        string program = command[0];
        if (program == Interpreters.ModuleFlag) return [Python(), .. command];

        if (Interpreters.IsAssembly(program))
        {
            RequireFile(program, "Build it first, for example with 'dotnet build -c Release -o out'.");
            return [Dotnet(), .. command];
        }

        string? executable = Programs.Find(program);
        bool startsItself = prefersExecutable && executable is not null && !OperatingSystem.IsWindows();
        if (Interpreters.IsScript(program) && !startsItself)
        {
            RequireFile(program, $"The working directory is {Environment.CurrentDirectory}.");
            return [Python(), .. command];
        }

        return [executable ?? throw new LaunchException(ExplainMissing(program)), .. command.Skip(1)];
    }

    private static string Python() => Interpreters.FindPython()
        ?? throw new LaunchException("Cannot find 'python' or 'python3' on the PATH. Activate the environment of your program.");

    private static string Dotnet() => Interpreters.FindDotnet()
        ?? throw new LaunchException("Cannot find 'dotnet' on the PATH. Install .NET, or add its folder to the PATH.");

    private static void RequireFile(string path, string advice)
    {
        // A placeholder such as {rank} is replaced only later.
        bool hasPlaceholder = path.Contains('{', StringComparison.Ordinal);
        if (!hasPlaceholder && !File.Exists(path)) throw new LaunchException($"Cannot find the file '{path}'. {advice}");
    }

    private static string ExplainMissing(string program)
    {
        if (!File.Exists(program)) return $"Cannot find the program '{program}'. Check that it is installed and on the PATH.";
        string local = Path.Combine(".", program);
        if (Programs.Find(local) is not null)
            return $"'{program}' is not on the PATH. To start the one in this directory, write '{local}'.";
        return $"'{program}' is not executable. Run 'chmod +x {program}', or start it with {ProgramLanguage.Of([program]).Interpreter}.";
    }
}
