using System.Runtime.Versioning;
using Dpwa.Cli.Tests.Support;

namespace Dpwa.Cli.Tests.Commands;

/// <summary>A shell script stands in for Python. python/tests/selftest runs the real self-test.</summary>
[UnsupportedOSPlatform("windows")]
public sealed class SelfTestTests : CommandTest
{
    [Theory]
    [InlineData(false, "there is no Python on the PATH")]
    [InlineData(true, "python3 does not have it")]
    public async Task Without_the_Python_package_it_says_what_to_do_in_each_language(bool hasPython, string cause)
    {
        if (hasPython) WritePython("exit 1");
        Dictionary<string, string> variables = new() { ["PATH"] = Folder.Location, ["PYTHON_EXEC"] = "", ["DPWA_PYTHON"] = "" };

        // Programs searches the PATH for setsid only once in a process, which must not happen with this PATH.
        _ = Cli.Run.Processes.Programs.HasSessions;
        Command test = await Command.RunAsync(Folder.Location, variables, "selftest");

        Assert.Equal(2, test.ExitCode);
        Assert.Contains(cause, test.ErrorText);
        Assert.Contains("quickstart-pytorch.md", test.ErrorText);
        Assert.Contains("For .NET, you need no Python", test.ErrorText);
    }

    [Fact]
    public async Task The_self_test_gets_a_stop_signal_and_chooses_the_exit_code()
    {
        string python = WritePython("""[ "$1" = -c ] && exit; trap 'exit 7' TERM; echo "started $*"; while sleep 0.1; do :; done""");
        await using var test = DpwaProcess.StartCommand(
            Folder.Location, new() { ["PYTHON_EXEC"] = python }, "dotnet", DpwaProcess.PathOf("Dpwa.Cli.dll"), "selftest");
        await test.Output.FirstAsync(line => line == "started -m dpwa.selftest");

        await test.SignalAsync("TERM");

        Assert.Equal(7, await test.ExitCodeAsync());
    }

    private string WritePython(string script)
    {
        Assert.SkipWhen(OperatingSystem.IsWindows(), "It needs a POSIX shell.");
        string file = Folder.Write("python3", $"#!/bin/sh\n{script}\n");
        File.SetUnixFileMode(file, UnixFileMode.UserRead | UnixFileMode.UserExecute);
        return file;
    }
}
