using Dpwa.Progress;
using Dpwa.Replication;
using Dpwa.Simulation.Machines;

namespace Dpwa.Tests.Faults.Checkers;

/// <summary>The facts about one random cluster that its judges share.</summary>
internal sealed class Evidence(ClusterPlan plan, VirtualCluster cluster, ModelValues values)
{
    public ClusterPlan Plan => plan;

    public VirtualCluster Cluster => cluster;

    public ModelValues Values => values;

    /// <summary>Each snapshot as it was when it was published.</summary>
    public Dictionary<(ulong Incarnation, ulong Sequence), double[]> Published { get; } = [];

    /// <summary>The workers that have finished an exchange, or applied a message.</summary>
    public HashSet<int> Active { get; } = [];

    /// <summary>The workers that have averaged, each with its peer. A swap counts only if both sides have applied it.</summary>
    public HashSet<(int Worker, int Peer)> Averaged { get; } = [];

    /// <summary>Each value that a snapshot or an anchor has had, if the run has a one-way method.</summary>
    public HashSet<(int Element, double Value)> Shared { get; } = [];

    /// <summary>The peers that each process has rejected.</summary>
    public HashSet<(ulong Incarnation, string Peer)> Rejections { get; } = [];

    public MessageChecker Messages { get; } = new(plan, cluster);

    public Dictionary<Occurrence, int> Occurrences { get; } = [];

    public double[] Model(int worker) => values.Of(cluster.Model(worker));

    public double[] Of(VirtualWorker worker, Snapshot snapshot) => Published[(worker.Worker.Endpoint.Incarnation, snapshot.Sequence)];

    public double[] Of(in ModelInfo theirs) => Published[(theirs.Incarnation, theirs.Sequence)];

    /// <summary>Records a snapshot that a worker publishes.</summary>
    public double[] Publish(VirtualWorker worker, Snapshot snapshot)
    {
        double[] published = Published[(worker.Worker.Endpoint.Incarnation, snapshot.Sequence)] = values.Of(snapshot);
        if (plan.HasOneWayMethod)
            Shared.UnionWith(published.Index());
        return published;
    }

    public int IndexOf(string name) => plan.Options.Workers.Index().First(worker => worker.Item.Name == name).Index;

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
