using Dpwa.Storage;

namespace Dpwa.Cli.Run.Workers;

/// <summary>
/// Makes the Python programs among the workers apply Dpwa's integrations by themselves, as <c>opentelemetry-instrument</c> does: through a
/// <c>sitecustomize</c> module on their path, which their child processes inherit. Its source is a file of the Python package.
/// </summary>
internal static class PythonHooks
{
    /// <summary>The environment variable that turns the hooks off with the value 0.</summary>
    public const string Switch = "DPWA_AUTO";

    private const string Module = "sitecustomize.py";
    private const string PathVariable = "PYTHONPATH";

    /// <summary>Writes the module, and returns its folder; null if the hooks are off or it cannot be written.</summary>
    public static string? TryWrite(StateStore launch)
    {
        if (Environment.GetEnvironmentVariable(Switch) is "0") return null;
        StateStore hooks = launch.Child("python");
        using var source = new StreamReader(typeof(PythonHooks).Assembly.GetManifestResourceStream(Module)!);
        return hooks.TryWrite(Module, source.ReadToEnd()) ? hooks.Folder : null;
    }

    /// <summary>Puts the folder of the module first on the path of a process.</summary>
    public static void AddTo(IDictionary<string, string?> environment, string folder) =>
        environment[PathVariable] = environment.TryGetValue(PathVariable, out string? path) && !string.IsNullOrEmpty(path)
            ? $"{folder}{Path.PathSeparator}{path}"
            : folder;
}
