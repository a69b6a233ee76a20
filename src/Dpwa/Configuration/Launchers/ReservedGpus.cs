using Dpwa.Monitoring;
using Microsoft.Extensions.Logging;

namespace Dpwa.Configuration.Launchers;

/// <summary>The GPUs that <c>dpwa run</c> has given to a worker that must not use others.</summary>
/// <remarks>
/// A launcher or a script between <c>dpwa run</c> and the program may overwrite <c>CUDA_VISIBLE_DEVICES</c> with the same value in all
/// workers. Python's <c>sitecustomize</c> undoes that. Any other program has chosen its device before it calls Dpwa, and gets a warning.
/// </remarks>
internal static class ReservedGpus
{
    /// <summary>The environment variable with the value that <c>dpwa run</c> has given to <c>CUDA_VISIBLE_DEVICES</c>.</summary>
    public const string Variable = "DPWA_RESERVED_GPUS";

    public static void WarnIfReplaced(LaunchEnvironment here, ILogger log)
    {
        if (here.Text(Variable) is not { } reserved)
            return;
        string visible = here.Variable("CUDA_VISIBLE_DEVICES") ?? "all";
        if (visible is not ("" or "-1") && visible.Split(',', StringSplitOptions.TrimEntries).Except(reserved.Split(',')).Any())
            log.SeesOtherGpus(reserved, visible);
    }
}
