namespace Dpwa.Cli.Run.Processes;

/// <summary>PyTorch's launcher, which starts the ranks of a worker that has several.</summary>
internal static class Torchrun
{
    /// <summary>The variable that torchrun sets for each of its ranks.</summary>
    public const string RunVariable = "TORCHELASTIC_RUN_ID";

    /// <summary>Makes <c>--standalone</c> torchrun's default, because only one worker of a machine can listen on its usual port.</summary>
    /// <remarks><c>accelerate launch</c> uses torchrun even for one process, if its saved configuration is for several GPUs.</remarks>
    public static void UseFreePort(Dictionary<string, string?> environment)
    {
        const string standalone = "PET_STANDALONE";
        environment[standalone] = Environment.GetEnvironmentVariable(standalone) ?? "1";
    }

    /// <summary>Returns the number of ranks that a command starts; null if it is not torchrun, or does not give a number.</summary>
    public static int? RanksOf(IReadOnlyList<string> command)
    {
        string? value = command
            .SkipWhile(word => Path.GetFileNameWithoutExtension(word) != "torchrun" && word != "torch.distributed.run")
            .SelectMany(word => word.Split('=', 2))
            .SkipWhile(word => word is not ("--nproc-per-node" or "--nproc_per_node"))
            .ElementAtOrDefault(1);
        return int.TryParse(value, out int ranks) && ranks > 0 ? ranks : null;
    }
}
