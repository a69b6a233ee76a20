using Dpwa.Simulation.Machines;

namespace Dpwa.Cli.Tests.Docs;

/// <summary>
/// The code of docs/internals/architecture.md, so that it is compiled. DocumentTests in Dpwa.TorchSharp.Tests looks for it here.
/// </summary>
internal static class Snippets
{
    private static void Faults(DpwaOptions options, ParameterLayout layout)
    {
        var cluster = new VirtualCluster(options, layout, seed: 1)
        {
            Faults = random => new() { CutAt = random.Next(10) == 0 ? random.Next(1000) : long.MaxValue },
        };
        cluster.Run(TimeSpan.FromSeconds(1));
    }
}
