using Dpwa.Cli.Tests.Support;

namespace Dpwa.Cli.Tests.EndToEnd;

/// <summary>
/// Runs <c>dpwa run</c> as the tasks of a scheduler, with the variables that mpirun sets for two tasks.
/// </summary>
public sealed class SchedulerTests : CommandTest
{
    [Theory]
    [InlineData("GPU-a,GPU-b", "GPU-b")]
    [InlineData("GPU-c", "GPU-c")]
    public async Task A_task_gets_one_GPU_of_those_that_the_scheduler_has_given_to_all(string visible, string own)
    {
        Dictionary<string, string> variables = Variables(1);
        variables["CUDA_VISIBLE_DEVICES"] = visible;

        string output = await OutputAsync(variables, "echo GPU $CUDA_VISIBLE_DEVICES, threads ${OMP_NUM_THREADS:-free}");

        Assert.Contains($"GPU {own}, threads free", output);
        Assert.True(File.Exists(Folder["dpwa-logs/7-1/rank1.log"]));
    }

    [Theory]
    [InlineData("a,b", "b")]
    [InlineData("c", "c")]
    public async Task The_GPU_of_a_task_is_reserved_for_it(string visible, string own)
    {
        Dictionary<string, string> variables = new(Variables(1)) { ["CUDA_VISIBLE_DEVICES"] = visible };

        Assert.Contains($"reserved {own}.", await OutputAsync(variables, "echo reserved $DPWA_RESERVED_GPUS."));
    }

    [Fact]
    public async Task The_tasks_of_a_sweep_get_different_GPUs()
    {
        Dictionary<string, string> variables = new(Variables(1)) { ["CUDA_VISIBLE_DEVICES"] = "a,b", ["DPWA_WORLD_SIZE"] = "1" };

        Assert.Contains("GPU b.", await OutputAsync(variables, "echo GPU $CUDA_VISIBLE_DEVICES."));
    }

    [Theory]
    [InlineData("a,b,c,d", "c", "d")]
    [InlineData("e,f", "e", "f")]
    public async Task A_task_with_several_workers_leaves_the_first_GPUs_to_the_task_before_it(string visible, string first, string second)
    {
        Dictionary<string, string> variables = new(Variables(1)) { ["CUDA_VISIBLE_DEVICES"] = visible };

        string output = await OutputAsync(variables, "echo $DPWA_NAME on $CUDA_VISIBLE_DEVICES.", "--workers", "2");

        Assert.All([$"w1 on {first}.", $"w2 on {second}."], text => Assert.Contains(text, output));
    }

    [Theory]
    [InlineData("cluster_key: {file: cluster.key}", "/cluster.key\"")]
    [InlineData("tls: certs", "/certs/authority.pem\"")]
    public async Task Key_paths_of_a_task_are_relative_to_the_users_configuration(string setting, string path)
    {
        Folder.Write("dpwa.yaml", setting);

        Assert.Contains(Folder.Location + path, await OutputAsync(Variables(1), "cat $DPWA_CONFIG"));
    }

    [Theory]
    [InlineData(null, "0")]
    [InlineData("", "0")]
    [InlineData("random", "random")]
    public async Task Python_has_a_fixed_hash_seed_unless_the_user_has_set_one(string? given, string expected)
    {
        Dictionary<string, string> variables = Variables(1);
        if (given is not null) variables["PYTHONHASHSEED"] = given;

        Assert.Contains($"seed {expected}.", await OutputAsync(variables, "echo seed $PYTHONHASHSEED."));
    }

    public static Dictionary<string, string> Variables(int rank) => new()
    {
        ["OMPI_COMM_WORLD_RANK"] = $"{rank}",
        ["OMPI_COMM_WORLD_SIZE"] = "2",
        ["OMPI_COMM_WORLD_LOCAL_RANK"] = $"{rank}",
        ["PMIX_NAMESPACE"] = "7",
    };

    private async Task<string> OutputAsync(Dictionary<string, string> variables, string script, params string[] options)
    {
        TestLimits.NeedsLinux();
        return (await Command.RunAsync(Folder.Location, variables, ["run", .. options, "--", "sh", "-c", script])).OutputText;
    }
}
