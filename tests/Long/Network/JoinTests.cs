using Dpwa.Cli.Tests.Support;
using Dpwa.Ranks;
using static Dpwa.Long.Tests.Network.Users;

namespace Dpwa.Long.Tests.Network;

/// <summary>
/// Follows docs/guides/several-machines.md and docs/guides/networks.md, on machines behind routers that translate addresses.
/// </summary>
public class JoinTests
{
    /// <summary>The address of the reachable machine in the documentation.</summary>
    private const string Public = "203.0.113.5";

    /// <summary>The default of two seconds would test the speed of this machine.</summary>
    private const string Patient = " --timeout 60";

    [Fact]
    public async Task Two_machines_behind_NAT_join_with_one_command_even_after_a_crash()
    {
        await using Machines machines = await Machines.CreateAsync(1);
        await machines.AddBehindRouterAsync("w2");
        await machines.AddBehindRouterAsync("w3");
        await using var users = new Users(machines, "guides/several-machines.md");

        DpwaProcess first = users.Type("w1", users.Command("--invite"));
        string line = await SeeAsync(first, "--join"), token = line.Split(' ')[3];
        Assert.Equal(users.Command("--join dpwa1-").Split(' ').Where((_, i) => i != 3), line.Split(' ').Where(word => word != token));
        DpwaProcess[] runs = await JoinAsync(users, first, line);

        foreach (string machine in (string[])["w1", "w2", "w3"])
            Assert.Contains("3 of 3 workers running", await users.RunAsync(machine, users.Command("dpwa status") + Patient));
        await users.RunAsync("w2", "dpwa check --running" + Patient);
        await users.RunAsync("w2", $"dpwa init --config stranger.yaml --workers 1 --host {Machines.AddressOf("w1")} --port 23700");
        Assert.Contains("another key", await users.RunAsync("w2", "dpwa status --config stranger.yaml" + Patient, exitCode: 1));
        string shown = await users.RunAsync(
            "w2", "sh -c 'for p in $(ip netns pids $(ip netns identify)); do cat /proc/$p/cmdline; done; :'");
        Assert.Contains("--join", shown);

        await CrashAndEndAsync(machines, users, runs, () => Task.FromResult(users.Type("w3", line)));
        Assert.All([token, JoinToken.Parse(token).Key], secret => Assert.DoesNotContain(secret, shown + users.Logs));
    }

    [Fact]
    public async Task The_first_machine_may_have_only_a_mapped_port()
    {
        await using Machines machines = await Machines.CreateAsync(0);
        await machines.AddBehindRouterAsync("w1", mapped: (40_123, 23_700));
        await machines.AddBehindRouterAsync("w2");
        await machines.AddBehindRouterAsync("w3");
        await using var users = new Users(machines, "guides/networks.md");

        DpwaProcess first = users.Type("w1", At("w1", users.Command("--invite", ":40123")));
        string line = await SeeAsync(first, "--join");

        await CrashAndEndAsync(machines, users, await JoinAsync(users, first, line), () => Task.FromResult(users.Type("w3", line)));
    }

    [Fact]
    public async Task The_first_machine_may_allow_only_ssh()
    {
        await using Machines machines = await Machines.CreateAsync(0);
        await machines.AddBehindRouterAsync("w1", mapped: (22, 22));
        await machines.AddBehindRouterAsync("w2");
        await machines.AddBehindRouterAsync("w3");
        await using var users = new Users(machines, "guides/networks.md");
        await users.AllowSshAsync("w1");
        string tunnel = At("w1", users.Command("ssh", "-L"));

        DpwaProcess first = users.Type("w1", users.Command("--invite", "--address localhost"));
        string line = await SeeAsync(first, "--join");
        users.Type("w2", tunnel);
        users.Type("w3", tunnel);

        await CrashAndEndAsync(machines, users, await JoinAsync(users, first, line), () =>
        {
            users.Type("w3", tunnel);
            return Task.FromResult(users.Type("w3", line));
        });
    }

    [Fact]
    public async Task A_first_machine_that_nobody_can_reach_opens_tunnels_to_the_others()
    {
        await using Machines machines = await Machines.CreateAsync(0);
        await machines.AddBehindRouterAsync("w1");
        await machines.AddBehindRouterAsync("w2", mapped: (22, 22));
        await machines.AddBehindRouterAsync("w3", mapped: (22, 22));
        await using var users = new Users(machines, "guides/networks.md");
        await users.AllowSshAsync("w2", "w3");
        string tunnel = users.Command("ssh", "-R");

        DpwaProcess first = users.Type("w1", users.Command("--invite", "--address localhost"));
        string line = await SeeAsync(first, "--join");
        users.Type("w1", At("w2", tunnel));
        users.Type("w1", At("w3", tunnel));

        await CrashAndEndAsync(machines, users, await JoinAsync(users, first, line), async () =>
        {
            await users.AllowSshAsync("w3");
            users.Type("w1", At("w3", tunnel));
            return users.Type("w3", line);
        });
    }

    /// <summary>w3 is behind a router, and its line leads to the machine that is lost.</summary>
    [Fact]
    public async Task If_the_first_machine_is_lost_the_others_continue_and_invite_its_replacement()
    {
        await using Machines machines = await Machines.CreateAsync(2);
        await machines.AddBehindRouterAsync("w3");
        await machines.AddBehindRouterAsync("w4");
        await using var users = new Users(machines, "guides/several-machines.md");
        DpwaProcess first = users.Type("w1", users.Command("--invite"));
        string line = await SeeAsync(first, "--join");
        DpwaProcess[] runs = await JoinAsync(users, first, line);

        await machines.LoseAsync("w1");
        await machines.KillAllAsync("w3");
        DpwaProcess again = users.Type("w3", line);
        await SeeAsync(again, "has share 3 of 3");
        string token = await SeeAsync(users.Type("w2", "dpwa token"), JoinToken.Prefix);
        DpwaProcess replacement = users.Type("w4", line.Replace(line.Split(' ')[3], token));

        await SeeAsync(replacement, "has share 1 of 3");
        await Task.WhenAll(SeeInTrainingAsync(again, "knows all"), SeeInTrainingAsync(replacement, "knows all"));
        await Task.WhenAll(SeeInTrainingAsync(again, "keeps up"), SeeInTrainingAsync(replacement, "keeps up"));
        await users.AssertOneModelAsync(runs[1], again, replacement);
    }

    private static string At(string machine, string command) => command.Replace(Public, Machines.AddressOf(machine));

    /// <summary>Types the line on w2 and w3, and waits until each of the three has its share and has learned from the others.</summary>
    private static async Task<DpwaProcess[]> JoinAsync(Users users, DpwaProcess first, string line)
    {
        DpwaProcess second = users.Type("w2", line);
        await SeeAsync(second, "This machine runs w2");
        DpwaProcess[] runs = [first, second, users.Type("w3", line)];
        await Task.WhenAll(runs.Select((run, i) => SeeAsync(run, $"has share {i + 1} of 3")));
        await Task.WhenAll(runs.Select(run => SeeInTrainingAsync(run, "knows all")));
        return runs;
    }

    private static async Task CrashAndEndAsync(Machines machines, Users users, DpwaProcess[] runs, Func<Task<DpwaProcess>> restart)
    {
        await machines.KillAllAsync("w3");
        Assert.Contains("does not respond, directly or through a peer", await users.RunAsync("w2", "dpwa status", exitCode: 1));
        DpwaProcess again = await restart();
        await SeeAsync(again, "has share 3 of 3");
        await SeeInTrainingAsync(again, "knows all");

        // It knows all from a copied model, which can become stale before its first exchange.
        await SeeInTrainingAsync(again, "keeps up");
        await users.AssertOneModelAsync(runs[0], runs[1], again);
    }
}
