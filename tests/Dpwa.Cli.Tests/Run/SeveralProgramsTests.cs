using Dpwa.Cli.Tests.Support;
using Dpwa.Monitoring;

namespace Dpwa.Cli.Tests.Run;

/// <summary>A command that runs several .NET programs. In its script, <c>trial N</c> trains a parameter towards N, and saves it.</summary>
public sealed class SeveralProgramsTests : TokenTest
{
    [Fact]
    [Slow]
    public async Task A_loop_of_programs_numbers_its_trainings_in_order_on_all_workers()
    {
        await using DpwaProcess dpwa = Run("machine", "for targets in 1 2,3 4; do trial $targets; done", "--workers", "2");

        Assert.Equal(0, await dpwa.ExitCodeAsync());
        foreach (int target in new[] { 1, 2, 3, 4 })
        {
            Assert.Equal($"{target}", File.ReadAllText(Folder[$"model-{target}"]));
            Assert.Equal(2, Count(dpwa, $"has ended {target} as training {target}"));
        }
    }

    [Fact]
    [Slow]
    public async Task A_retry_gets_the_relays_final_model_and_the_program_after_it_trains_its_own()
    {
        string token = NewToken(workers: 2);
        await using DpwaProcess relay = await StartRelayAsync(token);

        await using DpwaProcess dpwa = Run("machine", "trial 1 fails || trial 1; trial 2", "--join", token);

        Assert.Equal(0, await dpwa.ExitCodeAsync());
        Assert.Equal((1, 2), (Count(dpwa, "trains 1"), Count(dpwa, "has ended 1 as training 1")));
        Assert.Equal(1, Count(dpwa, nameof(LogMessages.RetriesTraining)));
        Assert.Equal(("1", "2"), (File.ReadAllText(Folder["model-1"]), File.ReadAllText(Folder["model-2"])));
    }

    [Fact]
    public async Task A_restarted_command_skips_the_program_that_has_succeeded()
    {
        await using DpwaProcess dpwa = Run("machine", "trial 1 && trial 2 crashes", "--workers", "1", "--restart", "on-failure");

        Assert.Equal(0, await dpwa.ExitCodeAsync());
        Assert.Equal((1, 1), (Count(dpwa, "trains 1"), Count(dpwa, nameof(LogMessages.SkipsProgram))));
        Assert.Equal(1, Count(dpwa, "has ended 2 as training 2"));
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
    public async Task A_second_program_at_the_same_time_is_refused_and_fails_the_command()
    {
        const string script = "trial 1 waits > first & until grep -qs trains first; do sleep 0.1; done; trial 2; touch go; wait";

        await using DpwaProcess dpwa = Run("machine", script, "--workers", "1");

        Assert.Equal(1, await dpwa.ExitCodeAsync());
        Assert.Equal((1, 0), (Count(dpwa, "another program of the same command"), Count(dpwa, "trains 2")));
        Assert.Contains("two programs at once", dpwa.OutputText + dpwa.ErrorText);
    }

    [Fact]
    [Slow]
    public async Task During_a_later_training_a_new_machine_is_refused_and_one_that_has_run_the_first_continues()
    {
        const string script = "trial 1 && trial 2 waits";
        string token = NewToken(workers: 3);
        await using DpwaProcess relay = await StartRelayAsync(token);
        await using (DpwaProcess first = Run("first", script, "--join", token))
        {
            await relay.Output.FirstAsync(line => line.Contains("Saved the model of training 2"));
            await AssertRefusedAsync("beside-a-peer");
        }

        await AssertRefusedAsync("alone");
        Folder.Write("go", "");
        await using DpwaProcess again = Run("first", script, "--join", token);

        Assert.Equal(0, await again.ExitCodeAsync());
        Assert.Equal((0, 1), (Count(again, "trains 1"), Count(again, "has ended 2 as training 2")));

        async Task AssertRefusedAsync(string machine)
        {
            await using DpwaProcess late = Run(machine, script, "--join", token);
            Assert.Equal(1, await late.ExitCodeAsync());
            Assert.Equal((1, 0, 0), (Count(late, "cannot join the run"), Count(late, "trains 1"), Count(late, "is complete")));
        }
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
