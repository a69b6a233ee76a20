namespace Dpwa.Cli.Run.Processes;

/// <summary>Finds the interpreter for a Python script, a Python module or a .NET assembly.</summary>
internal static class Interpreters
{
    /// <summary>The first word of a command that names a Python module.</summary>
    public const string ModuleFlag = "-m";

    /// <summary>The variable in which the Python package's <c>dpwa</c> command passes its own interpreter.</summary>
    private const string PackagePythonVariable = "DPWA_PYTHON";

    /// <summary>The variable with which torchrun's users choose another interpreter.</summary>
    private const string UserPythonVariable = "PYTHON_EXEC";

    public static bool IsScript(string program) => program.EndsWith(".py", StringComparison.OrdinalIgnoreCase);

    public static bool IsAssembly(string program) => program.EndsWith(".dll", StringComparison.OrdinalIgnoreCase);

    /// <summary>Returns the full path of Python; null if there is none.</summary>
    /// <exception cref="LaunchException">A variable names an interpreter that does not exist.</exception>
    public static string? FindPython()
    {
        foreach (string variable in (string[])[UserPythonVariable, PackagePythonVariable])
        {
            if (Environment.GetEnvironmentVariable(variable) is not { Length: > 0 } python) continue;
            return Programs.Find(python) ?? throw new LaunchException($"Cannot find the Python '{python}' that {variable} names.");
        }

        // A virtual environment on Windows has only the first name, and Debian and macOS have only the second.
        return Programs.Find("python") ?? Programs.Find("python3");
    }

    /// <summary>Returns the full path of <c>dotnet</c>; null if there is none.</summary>
    public static string? FindDotnet()
    {
        if (Programs.Find("dotnet") is { } dotnet) return dotnet;
        string? root = Environment.GetEnvironmentVariable("DOTNET_ROOT");
        return string.IsNullOrEmpty(root) ? null : Programs.Find(Path.Combine(root, "dotnet"));
    }
}
