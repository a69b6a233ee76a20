using System.Net;
using System.Net.Sockets;
using System.Text.Json;
using Dpwa.Cli.Commands;
using Dpwa.Cli.Run.Machine;
using Dpwa.Cli.Tests.Support;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cli.Tests.Run;

/// <summary>Which workers <c>dpwa run</c> starts, what they get, and what users see of them.</summary>
public sealed class RunTests : CommandTest
{
    [Fact]
    public async Task Each_worker_gets_its_name_rank_and_log_file()
    {
        TestLimits.NeedsLinux();
        string config = WriteConfig(2);
        const string script = "echo $0 $1 $2; echo $DPWA_NAME $DPWA_CONFIG $DPWA_RANK $DPWA_WORLD_SIZE; "
            + "echo format=$DPWA_LOG_FORMAT.; read line || echo no input";

        Command dpwa = await RunAsync("--", "sh", "-c", script, "--name={name}", "{config}", "{rank}");

        Assert.Equal(0, dpwa.ExitCode);
        foreach ((string? name, int index) in new[] { ("w1", 0), ("w2", 1) })
        {
            string[] expected = [$"--name={name} {config} {index}", $"{name} {config} {index} 2", "format=.", "no input"];
            Assert.Equal(expected, Of(dpwa, name));
            Assert.Equal(expected, File.ReadAllLines(Folder[$"dpwa-logs/{name}.log"]));
        }
    }

    [Fact]
    public async Task Method_and_upload_limit_override_the_configuration_without_changing_the_file()
    {
        TestLimits.NeedsLinux();
        string config = WriteConfig(2), before = File.ReadAllText(config);

        Command dpwa = await RunAsync("--method", "sparse", "--max-upload", "2.5", "--", "cat", "{config}");

        var options = DpwaOptions.Parse(string.Join('\n', Of(dpwa, "w2")));
        Assert.Equal(("sparse", 2.5, 2), (options.Method, options.MaxUpload, options.Workers.Count));
        Assert.Equal(before, File.ReadAllText(config));
    }

    [Fact]
    public async Task Continue_anyway_needs_no_token()
    {
        TestLimits.NeedsLinux();
        WriteConfig(2);

        Command dpwa = await RunAsync("--continue-anyway", "--", "cat", "{config}");

        Assert.False(DpwaOptions.Parse(string.Join('\n', Of(dpwa, "w2"))).Policies.ExperimentCheck);
    }

    [Fact]
    public async Task A_run_with_a_method_does_not_claim_to_use_only_the_default_settings()
    {
        TestLimits.NeedsLinux();

        Command dpwa = await RunAsync("--workers", "2", "--method", "sparse", "--", "true");

        Assert.Contains("uses your command-line options and otherwise the default", File.ReadAllText(Folder["dpwa-logs/launcher.log"]));
        Assert.DoesNotContain("uses your", dpwa.OutputText);
    }

    [Fact]
    public async Task Workers_share_the_cpus_and_have_as_many_threads()
    {
        TestLimits.NeedsLinux();
        IReadOnlyList<CpuSet> shares = Affinity.Own().ShareOut(2);
        WriteConfig(2);

        Command dpwa = await RunAsync("--", "sh", "-c", "echo $OMP_NUM_THREADS; grep Cpus_allowed_list /proc/self/status");

        Assert.Equal([$"{Affinity.Threads(shares[0], 2)}", $"Cpus_allowed_list:\t{shares[0]}"], Of(dpwa, "w1"));
        Assert.Equal([$"{Affinity.Threads(shares[1], 2)}", $"Cpus_allowed_list:\t{shares[1]}"], Of(dpwa, "w2"));
    }

    [Fact]
    public async Task If_a_worker_fails_the_run_fails_and_the_summary_says_why()
    {
        TestLimits.NeedsLinux();
        WriteConfig(3);

        Command dpwa = await RunAsync("--", "sh", "-c", "echo trouble >&2; case {rank} in 1) exit 3 ;; 2) kill -s SEGV $$ ;; esac");

        Assert.Equal(1, dpwa.ExitCode);
        Assert.Matches(@"^w\d   \| trouble$", Assert.Single(dpwa.Error.All));
        string[] table = dpwa.Output.All.Where(line => line.StartsWith('|')).ToArray();
        Assert.Contains(table, line => line.Contains("w1") && line.Contains("finished"));
        Assert.Contains(table, line => line.Contains("w2") && line.Contains("failed: exit code 3"));
        Assert.Contains(table, line => line.Contains("w3") && line.Contains("failed: SIGSEGV (crashed)"));
        Assert.DoesNotContain('\e', dpwa.OutputText + dpwa.ErrorText);
    }

    [Fact]
    public async Task Without_a_configuration_a_temporary_one_is_made()
    {
        TestLimits.NeedsLinux();
        // The log directory may be one of the user's.
        Directory.CreateDirectory(Folder["exp1"]);
        Folder.Write("exp1/dpwa.yaml", "workers: []  # mine");

        Command dpwa = await RunAsync(
            "--workers", "3", "--logs", "exp1", "--verbose", "--", "sh", "-c", "test -f $DPWA_CONFIG && echo $DPWA_WORLD_SIZE");

        Assert.Equal(0, dpwa.ExitCode);
        Assert.Contains("the default settings, with 3 local workers: exp1/dpwa-run.yaml", dpwa.OutputText);
        Assert.Equal(["3"], Of(dpwa, "w3"));
        Assert.Equal("workers: []  # mine", File.ReadAllText(Folder["exp1/dpwa.yaml"]));
    }

    [Fact]
    public async Task The_workers_of_this_machine_are_started_or_those_that_are_named()
    {
        TestLimits.NeedsLinux();
        int port = FreePorts.FindRange(IPAddress.Loopback, 2);
        Folder.Write("dpwa.yaml", $"""
            workers:
              - {"{"}name: far, host: 192.0.2.1, port: 24000{"}"}
              - {"{"}name: near, host: localhost, port: {port}{"}"}
              - {"{"}name: also, host: 127.0.0.1, port: {port + 1}{"}"}
            """);

        Command all = await RunAsync("--verbose", "--", "sh", "-c", "echo $DPWA_RANK of $DPWA_WORLD_SIZE");
        Assert.Contains("1 of 3 workers belong to other machines: far.", all.OutputText);
        Assert.Equal(["1 of 3"], Of(all, "near"));
        Assert.Equal(["2 of 3"], Of(all, "also"));
        Assert.Empty(Of(all, "far"));

        Command one = await RunAsync("--names", "also", "--", "sh", "-c", "echo here");
        Assert.Empty(Of(one, "near"));
        Assert.Equal(["here"], Of(one, "also"));
    }

    /// <summary>If some workers failed at once, the others would train alone, on a part of the data.</summary>
    [Theory]
    [InlineData("workers: [{name: w1, host: 127.0.0.1, port: FREE},\n{name: w2, host: 127.0.0.1, port: TAKEN}]", "dpwa.yaml:2:")]
    [InlineData(
        "workers: [{name: w1, host: 127.0.0.1, port: FREE}, {name: w2, host: localhost, port: FREE}]",
        "worker 'w2' has the same address and port as 'w1'")]
    [InlineData("{workers: [{name: w1, host: 127.0.0.1, port: FREE}], tls: certs}", "authority.pem: the file does not exist")]
    public async Task No_worker_starts_unless_all_can_start(string config, string reason)
    {
        TestLimits.NeedsLinux();
        using var listener = new TcpListener(IPAddress.Loopback, 0);
        listener.Start();
        int free = FreePorts.FindRange(IPAddress.Loopback, 1);
        int taken = ((IPEndPoint)listener.LocalEndpoint).Port;
        Folder.Write("dpwa.yaml", config.Replace("FREE", $"{free}").Replace("TAKEN", $"{taken}"));
        Directory.CreateDirectory(Folder["certs"]);

        Command dpwa = await RunAsync("--", "touch", "{name}.started");

        Assert.Equal(2, dpwa.ExitCode);
        Assert.Contains(reason, Assert.Single(dpwa.Error.All));
        Assert.False(File.Exists(Folder["w1.started"]));
        Assert.Empty(Directory.EnumerateFiles(Folder["dpwa-logs"]));
    }

    [Fact]
    public async Task A_worker_that_failed_is_restarted_when_asked_for()
    {
        TestLimits.NeedsLinux();
        WriteConfig(1);

        Command dpwa = await RunAsync(
            "--restart", "on-failure", "--", "sh", "-c", "echo life; test -f tried && exit 0; touch tried; exit 4");

        Assert.Equal(0, dpwa.ExitCode);
        Assert.Contains("w1 failed: exit code 4", dpwa.OutputText);
        Assert.Contains("w1 will restart in 1.0 s (restart 1)", dpwa.OutputText);
        Assert.Matches(@"w1 started again \(pid \d+, restart 1\)", dpwa.OutputText);
        Assert.Equal(["life", "life"], File.ReadAllLines(Folder["dpwa-logs/w1.log"]));
    }

    [Fact]
    public async Task Json_output_has_the_events_and_the_JSON_lines_of_workers()
    {
        TestLimits.NeedsLinux();
        WriteConfig(1);
        const string script = """echo '{"format":"'$DPWA_LOG_FORMAT'"}'; echo '{broken'; echo '{"a":1,"a":2}'; exit 7""";

        Command dpwa = await RunAsync("--json", "--", "sh", "-c", script);

        JsonElement[] events = dpwa.Output.All.Select(line => JsonDocument.Parse(line).RootElement).ToArray();
        string?[] Values(string key) => [.. events.Select(line => line.GetProperty(key).ToString())];
        Assert.Equal(["planned", "started", "output", "output", "output", "exited", "finished"], Values("event"));
        Assert.Equal([.. Enumerable.Repeat("information", 5), "error", "error"], Values("level"));
        DateTime[] times = [.. events.Select(line => line.GetProperty("time").GetDateTime())];
        Assert.Equal(times.Order(), times);
        Assert.Equal("json", events[2].GetProperty("data").GetProperty("format").GetString());
        Assert.Equal("{broken", events[3].GetProperty("text").GetString());
        Assert.False(events[3].TryGetProperty("data", out _));
        Assert.Equal((7, "failed"), (events[5].GetProperty("exitCode").GetInt32(), events[5].GetProperty("outcome").GetString()));
        Assert.False(events[6].GetProperty("success").GetBoolean());
    }

    [Fact]
    public async Task Arguments_after_the_dashes_are_passed_to_the_command()
    {
        TestLimits.NeedsLinux();
        WriteConfig(1);

        Command dpwa = await RunAsync("--", "printf", "%s;", "--", "--json", "@file", "--help", "a b", "[x]");

        Assert.Equal(["--;--json;@file;--help;a b;[x];"], Of(dpwa, "w1"));
    }

    /// <summary>The others of its run continue meanwhile.</summary>
    [Theory]
    [InlineData("--workers", "2")]
    [InlineData("--config", "two.yaml")]
    public async Task A_worker_that_failed_can_join_the_run_again_by_its_name_and_one_command_stops_all(string option, string value)
    {
        TestLimits.NeedsLinux();
        File.Move(WriteConfig(2), Folder["two.yaml"]);
        await using DpwaProcess run = StartDpwa(
            "run", option, value, "--", "sh", "-c", $"test {{name}} = w1 || exit 3; exec dotnet {DpwaProcess.Worker}");
        await run.Output.FirstAsync(line => line.Contains("w2 failed"));

        await using DpwaProcess again = StartDpwa("run", "--names", "w2", "--", "dotnet", DpwaProcess.Worker);

        await run.Output.FirstAsync(line => line.Contains("Averaged w2"));
        await again.Output.FirstAsync(line => line.Contains("Averaged w1"));
        Command stop = await DpwaAsync("stop", "--json");
        Assert.Equal((0, 143, 143), (stop.ExitCode, await run.ExitCodeAsync(), await again.ExitCodeAsync()));
        Assert.Equal("stopped", JsonDocument.Parse(stop.OutputText).RootElement.GetProperty("outcome").GetString());
    }

    private static IEnumerable<string> Of(Command dpwa, string worker) =>
        from line in dpwa.Output.All
        where line.StartsWith(worker + " ", StringComparison.Ordinal)
        select line[(line.IndexOf('|') + 2)..];

    private Task<Command> RunAsync(params string[] arguments) => DpwaAsync(["run", .. arguments]);

    private string WriteConfig(int workers)
    {
        int port = FreePorts.FindRange(IPAddress.Loopback, workers);
        return Folder.Write("dpwa.yaml", InitCommand.Render(workers, "127.0.0.1", port));
    }
}
