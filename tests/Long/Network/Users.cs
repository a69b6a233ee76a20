using System.Globalization;
using System.Text.RegularExpressions;
using Dpwa.Cli.Tests.Support;
using Dpwa.Tests.Shared;

namespace Dpwa.Long.Tests.Network;

/// <summary>
/// The users of some machines, who type the commands of a page of the documentation. Each has a home folder of its own. Their command
/// <c>python train.py</c> starts the test worker.
/// </summary>
internal sealed partial class Users : IAsyncDisposable
{
    private readonly TemporaryFolder _folder = new();
    private readonly List<DpwaProcess> _started = [];
    private readonly Machines _machines;
    private readonly string _page;

    public Users(Machines machines, string page)
    {
        (_machines, _page) = (machines, File.ReadAllText(Path.Combine(Fuzz.FuzzTarget.Tests, "..", "docs", page)));
        Directory.CreateDirectory(_folder["bin"]);
        AddProgram("dpwa", $"exec dotnet {DpwaProcess.PathOf("Dpwa.Cli.dll")} \"$@\"");
        AddProgram("python", $"exec dotnet {DpwaProcess.Worker} member {_folder["end"]}");
    }

    /// <summary>The text of all files that the commands have written to log folders.</summary>
    public string Logs => string.Concat(
        Directory.GetDirectories(_folder.Location, "dpwa-logs", SearchOption.AllDirectories)
            .SelectMany(Directory.GetFiles).Select(File.ReadAllText));

    /// <summary>Returns the only command of the page that contains all these texts.</summary>
    public string Command(params string[] texts) => Assert.Single(
        Block().Matches(_page).SelectMany(block => block.Groups["code"].Value.Split('\n')).Select(line => line.Split(" #")[0].Trim()),
        line => texts.All(text => line.Contains(text, StringComparison.Ordinal)));

    /// <summary>Starts a command on a machine.</summary>
    public DpwaProcess Type(string machine, string command)
    {
        string home = Directory.CreateDirectory(_folder[machine]).FullName;
        string variables = $"export PATH={_folder["bin"]}:$PATH XDG_DATA_HOME={home}/data";
        _started.Add(_machines.Start(machine, home, $"{variables}; exec {command} 2>&1"));
        return _started[^1];
    }

    /// <summary>Runs a command on a machine, and returns its output.</summary>
    public async Task<string> RunAsync(string machine, string command, int exitCode = 0)
    {
        DpwaProcess process = Type(machine, command);
        Assert.True(exitCode == await process.ExitCodeAsync(), $"{command}\n{process.OutputText}");
        return process.OutputText;
    }

    /// <summary>Waits for a line of a command. Fails with its output if it ends before.</summary>
    public static async Task<string> SeeAsync(DpwaProcess process, string text)
    {
        Task<string> line = process.Output.FirstAsync(line => line.Contains(text, StringComparison.Ordinal));
        await Task.WhenAny(line, process.ExitCodeAsync());
        return process.Output.All.FirstOrDefault(line => line.Contains(text, StringComparison.Ordinal))?.Trim()
            ?? throw new InvalidOperationException($"'{text}' is missing in:\n{process.OutputText}");
    }

    /// <summary>Waits for a line of a worker that would train forever. Fails if it takes over 3,000 steps without printing it.</summary>
    public static async Task SeeInTrainingAsync(DpwaProcess process, string text)
    {
        int thousands = process.Output.All.Count(line => line.Contains("thousand steps", StringComparison.Ordinal));
        await Task.WhenAny(SeeAsync(process, text), SeeAsync(process, $"has taken {thousands + 4} thousand steps"));
        Assert.True(process.OutputText.Contains(text, StringComparison.Ordinal), $"'{text}' is missing in:\n{process.OutputText}");
    }

    /// <summary>Ends the training, and checks that the runs end with one model, which one of them saves.</summary>
    public async Task AssertOneModelAsync(params DpwaProcess[] runs)
    {
        _folder.Write("end", "");
        string[] merged = await Task.WhenAll(runs.Select(run => SeeAsync(run, "merged without []")));
        Assert.Single(merged.Select(line => line.Split('|')[1]).Distinct());

        // Each weight but the last has been brought close to 1 by one of the workers.
        string[] learned = merged[0].Split("]: ")[1].Split(' ')[..^1];
        Assert.All(learned, weight => Assert.InRange(double.Parse(weight, CultureInfo.InvariantCulture), 0.9, 1.1));
        Assert.All(await Task.WhenAll(runs.Select(run => run.ExitCodeAsync())), code => Assert.Equal(0, code));
        DpwaProcess saver = Assert.Single(runs, run => run.OutputText.Contains("| saves", StringComparison.Ordinal));
        Assert.Matches(@"w1 +\| saves", saver.OutputText);
        Assert.All(runs, run => Assert.Contains("dpwa | Done: ", run.OutputText, StringComparison.Ordinal));

        // The table of the workers is only in the log. It has a row for each of them, in the log of each machine.
        Assert.Equal(runs.Length * runs.Length, Logs.Split('\n').Count(line => line.EndsWith("B  included", StringComparison.Ordinal)));
    }

    /// <summary>Starts OpenSSH's server on some machines, and lets everybody log in there. Skips the test if it is not installed.</summary>
    public async Task AllowSshAsync(params string[] machines)
    {
        const string server = "/usr/sbin/sshd";
        Assert.SkipUnless(File.Exists(server), "This takes Debian's openssh-server; `bash tests/network.sh` installs it.");
        string key = _folder["key"], client = Cli.Run.Processes.Programs.Find("ssh")!;
        if (!File.Exists(key))
            await RunAsync(machines[0], $"ssh-keygen -q -t ed25519 -N '' -f {key}");
        AddProgram("ssh", $"exec {client} -F none -i {key} -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null \"$@\"");

        // The server needs an empty folder, which only this machine sees.
        string options = $"-f /dev/null -h {key} -o AuthorizedKeysFile={key}.pub -o StrictModes=no -o PidFile=none";
        string start = $"sh -c 'mount -t tmpfs none /run && mkdir -m 755 /run/sshd && exec {server} -D -e {options}'";
        await Task.WhenAll(machines.Select(machine => SeeAsync(Type(machine, start), "Server listening on 0.0.0.0")));
    }

    public async ValueTask DisposeAsync()
    {
        foreach (DpwaProcess process in _started)
            await process.DisposeAsync();
        _folder.Dispose();
    }

    private void AddProgram(string name, string script)
    {
        string file = _folder.Write($"bin/{name}", $"#!/bin/sh\n{script}\n");
        if (!OperatingSystem.IsWindows())
            File.SetUnixFileMode(file, UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute);
    }

    [GeneratedRegex(@"^```sh\n(?<code>.*?)^```$", RegexOptions.Multiline | RegexOptions.Singleline | RegexOptions.ExplicitCapture)]
    private static partial Regex Block();
}
