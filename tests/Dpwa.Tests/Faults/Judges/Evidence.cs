using Dpwa.Model;
using Dpwa.Protocol;
using Dpwa.Simulation;

namespace Dpwa.Tests.Faults.Judges;

/// <summary>The facts about one random cluster that its judges share.</summary>
internal sealed class Evidence(ClusterPlan plan, VirtualCluster cluster, ModelValues values)
{
    public ClusterPlan Plan => plan;

    public VirtualCluster Cluster => cluster;

    public ModelValues Values => values;

    /// <summary>Each snapshot as it was when it was published.</summary>
    public Dictionary<(ulong Incarnation, ulong Sequence), double[]> Published { get; } = [];

    /// <summary>The workers that have finished an exchange.</summary>
    public HashSet<int> Active { get; } = [];

    /// <summary>The workers that have averaged, each with its peer. A swap counts only if both sides have applied it.</summary>
    public HashSet<(int Worker, int Peer)> Averaged { get; } = [];

    /// <summary>The blocks that each worker has averaged with any peer.</summary>
    public HashSet<(int Worker, int Block)> AveragedBlocks { get; } = [];

    public Dictionary<Occurrence, int> Occurrences { get; } = [];

    public double[] Model(int worker) => values.Of(cluster.Model(worker));

    public double[] Of(VirtualWorker node, Snapshot snapshot) => Published[(node.Worker.Endpoint.Incarnation, snapshot.Sequence)];

    public double[] Of(in MessageHeader theirs) => Published[(theirs.Incarnation, theirs.Sequence)];

    public int IndexOf(string name) => plan.Options.Workers.Index().First(node => node.Item.Name == name).Index;

    public void Count(Occurrence occurrence, bool hasOccurred = true)
    {
        if (hasOccurred)
            Occurrences[occurrence] = Occurrences.GetValueOrDefault(occurrence) + 1;
    }

    /// <summary>Ends the run if a judge fails. A worker would take the exception for its own, and go on.</summary>
    public void Judge(Action judge)
    {
        try
        {
            judge();
        }
        catch (Exception e)
        {
            cluster.Events.Fail(e);
        }
    }
}
