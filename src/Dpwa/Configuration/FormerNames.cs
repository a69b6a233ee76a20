namespace Dpwa.Configuration;

/// <summary>Earlier names of configuration keys and environment variables, which are still accepted.</summary>
internal static class FormerNames
{
    /// <summary>Returns the former name of a key or variable, or null if it has never been renamed.</summary>
    public static string? Of(string name) => name switch
    {
        // The spelling of the original Python library.
        "workers" => "nodes",
        "discovery" => "members",
        "DPWA_RANK" => "DPWA_WORKER_INDEX",
        "DPWA_WORLD_SIZE" => "DPWA_WORKER_COUNT",
        _ => null,
    };
}
