using Dpwa.Cli.Tests.Support;

namespace Dpwa.Cli.Tests.Run;

/// <summary>One command trains in one .NET program. In its script, <c>trial N</c> trains a parameter towards N, and saves it.</summary>
public sealed class OneProgramTests : TokenTest
{
    private const string Refusal = "another program or process of the same 'dpwa run'";

    [Fact]
    public async Task A_second_program_is_refused_with_the_loop_and_fails_the_command_although_the_shell_hides_that()
    {
        await using DpwaProcess dpwa = Run("machine", "trial 1,2; trial 3; true", "--workers", "1", "--restart", "on-failure");

        Assert.Equal(1, await dpwa.ExitCodeAsync());
        Assert.Equal(("1", "2"), (File.ReadAllText(Folder["model-1"]), File.ReadAllText(Folder["model-2"])));
        Assert.Equal((1, 1, 0), (Count(dpwa, "trains 1"), Count(dpwa, Refusal), Count(dpwa, "trains 3")));
        Assert.Contains("do dpwa run OPTIONS -- PROGRAM $seed || break; done", dpwa.OutputText);
    }

    [Fact]
    [Slow]
    public async Task A_second_program_at_the_same_time_is_refused()
    {
        const string script = "trial 1 waits > first & until grep -qs trains first; do sleep 0.1; done; trial 2; touch go; wait";

        await using DpwaProcess dpwa = Run("machine", script, "--workers", "1");

        Assert.Equal(1, await dpwa.ExitCodeAsync());
        Assert.Equal((1, 0), (Count(dpwa, Refusal), Count(dpwa, "trains 2")));
        Assert.Equal("1", File.ReadAllText(Folder["model-1"]));
    }

    [Fact]
    [Slow]
    public async Task A_retry_is_refused_within_the_command_but_gets_the_relays_final_model_as_a_command_of_its_own()
    {
        string token = NewToken(workers: 2);
        await using DpwaProcess relay = await StartRelayAsync(token);
        await using DpwaProcess first = Run("machine", "trial 1 fails || trial 1", "--join", token);
        Assert.Equal(1, await first.ExitCodeAsync());
        Assert.Contains("dpwa run --join TOKEN --run seed-$seed", first.OutputText);
        Assert.False(File.Exists(Folder["model-1"]));

        await using DpwaProcess again = Run("machine", "trial 1", "--join", token);

        Assert.Equal(0, await again.ExitCodeAsync());
        Assert.Equal((0, "1"), (Count(again, "trains 1"), File.ReadAllText(Folder["model-1"])));
    }

    [Fact]
    public async Task A_restarted_command_may_train_again()
    {
        await using DpwaProcess dpwa = Run("machine", "true && trial 1 crashes && true", "--workers", "1", "--restart", "on-failure");

        Assert.Equal(0, await dpwa.ExitCodeAsync());
        Assert.Equal((2, "1"), (Count(dpwa, "trains 1"), File.ReadAllText(Folder["model-1"])));
    }

    [Fact]
    [Slow]
    public async Task A_restarted_program_is_refused_instead_of_repeating_its_first_training()
    {
        await using DpwaProcess dpwa = Run("machine", "trial 1,2 crashes", "--workers", "1", "--restart", "on-failure");

        Assert.Equal(1, await dpwa.ExitCodeAsync());
        Assert.Equal((1, 1), (Count(dpwa, "trains 1"), Count(dpwa, "has reached training 2")));
    }

    [Fact]
    [Slow]
    public async Task During_a_later_training_a_new_machine_is_refused()
    {
        const string script = "trial 1,2 waits";
        string token = NewToken(workers: 3);
        await using DpwaProcess relay = await StartRelayAsync(token);
        await using (DpwaProcess first = Run("first", script, "--join", token))
        {
            await relay.Output.FirstAsync(line => line.Contains("Saved the model of training 2"));
            await AssertRefusedAsync("beside-a-peer");
        }

        await AssertRefusedAsync("alone");

        async Task AssertRefusedAsync(string machine)
        {
            await using DpwaProcess late = Run(machine, script, "--join", token);
            Assert.Equal(1, await late.ExitCodeAsync());
            Assert.Equal((1, 0, 0), (Count(late, "cannot join the run"), Count(late, "trains 1"), Count(late, "is complete")));
        }
    }

    [Fact]
    [Slow]
    public async Task A_program_that_is_still_loading_when_its_run_ends_exits_without_its_rest()
    {
        string token = NewToken(workers: 2);
        await using DpwaProcess relay = await StartRelayAsync(token);
        await using DpwaProcess late = Run("late", "echo loads; until [ -e loaded ]; do sleep 0.1; done; trial 1", "--join", token);
        await late.Output.FirstAsync(line => line.Contains("loads"));
        await using DpwaProcess first = Run("first", "trial 1", "--join", token);
        Assert.Equal(0, await first.ExitCodeAsync());

        Folder.Write("loaded", "");

        Assert.Equal(0, await late.ExitCodeAsync());
        Assert.Contains("skips the rest", late.OutputText + late.ErrorText);
        Assert.Equal((1, 0), (Count(first, "has ended 1"), Count(late, "has ended 1")));
    }

    [Fact]
    public async Task A_call_that_Dpwa_rejects_in_the_loop_is_an_error_and_no_crash()
    {
        await using DpwaProcess dpwa = Run("machine", "trial 1 misuses", "--workers", "1");

        Assert.Equal(1, await dpwa.ExitCodeAsync());
        Assert.Contains("Training has already started", dpwa.OutputText + dpwa.ErrorText);
        Assert.Equal(1, Count(dpwa, "w1 failed: exit code 1"));
        Assert.DoesNotContain("   at ", dpwa.OutputText + dpwa.ErrorText);
    }

    private static int Count(DpwaProcess dpwa, string text) => dpwa.Output.All.Count(line => line.Contains(text));

    private DpwaProcess Run(string machine, string script, params string[] options)
    {
        string trial = $$"""trial() { dotnet "{{DpwaProcess.Worker}}" trial "$@"; }""";
        return StartOn(machine, ["run", "--no-pin", "--logs", machine, .. options, "--", "sh", "-c", $"{trial}; {script}"]);
    }

    private async Task<DpwaProcess> StartRelayAsync(string token)
    {
        DpwaProcess relay = StartOn("relay", "relay", token, "--keep", "kept", "--save-every", "1");
        await relay.Output.FirstAsync(line => line.Contains("listens"));
        return relay;
    }
}
