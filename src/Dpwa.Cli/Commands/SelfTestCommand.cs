using System.CommandLine;
using System.Diagnostics;
using System.Runtime.InteropServices;
using Dpwa.Cli.Run.Processes;

namespace Dpwa.Cli.Commands;

/// <summary>The command <c>dpwa selftest</c>, which starts the self-test of the Python package.</summary>
internal sealed class SelfTestCommand() : DpwaCommand(
    "selftest", "Check in about two minutes that PyTorch and Dpwa train correctly on this machine.", "dpwa selftest")
{
    // A mere folder of that name in the working directory has no origin.
    private const string FindPackage = "import sys, importlib.util as u; s = u.find_spec('dpwa'); sys.exit(not (s and s.origin))";

    protected override async Task<int> RunAsync(ParseResult arguments, CancellationToken ct)
    {
        string python = Interpreters.FindPython() ?? throw MissingPackage("there is no Python on the PATH");
        if (!await HasPackageAsync(python, ct)) throw MissingPackage($"{python} does not have it");

        var started = new TaskCompletionSource<int>();
        using PosixSignalRegistration interrupt = Forward(PosixSignal.SIGINT, Libc.SigInt, started.Task);
        using PosixSignalRegistration terminate = Forward(PosixSignal.SIGTERM, Libc.SigTerm, started.Task);
        using PosixSignalRegistration hangUp = Forward(PosixSignal.SIGHUP, Libc.SigHup, started.Task);
        using var test = Process.Start(python, ["-m", "dpwa.selftest"]);
        started.SetResult(test.Id);
        await test.WaitForExitAsync(ct);
        return test.ExitCode;
    }

    private static async Task<bool> HasPackageAsync(string python, CancellationToken ct)
    {
        using var process = Process.Start(python, ["-c", FindPackage]);
        await process.WaitForExitAsync(ct);
        return process.ExitCode == 0;
    }

    /// <summary>Lets the self-test stop its workers and remove its files. On Windows, the console signals both processes.</summary>
    private static PosixSignalRegistration Forward(PosixSignal signal, int number, Task<int> processId) =>
        PosixSignalRegistration.Create(signal, context =>
        {
            context.Cancel = true;
            if (!OperatingSystem.IsWindows()) _ = Libc.Kill(processId.Result, number);
        });

    private static LaunchException MissingPackage(string why) => new(string.Join(
        Environment.NewLine,
        $"The self-test needs Dpwa's Python package, but {why}.",
        "For PyTorch, activate the environment that has the package, or install it: see docs/tutorials/quickstart-pytorch.md.",
        "For .NET, you need no Python. To check this machine, train the program of docs/tutorials/quickstart-dotnet.md:",
        "  dpwa run --workers 2 out/MyTraining.dll"));
}
