using Dpwa.Ranks.Client;
using Dpwa.Simulation.Machines;

namespace Dpwa.Cli.Tests.Join;

/// <summary>The part of <c>dpwa run --join</c> that gets and keeps a rank, on a virtual clock and network.</summary>
/// <remarks>Its store is never disposed, because the cancelled renewals would leave the thread of the simulation.</remarks>
internal sealed class VirtualMachine(VirtualHost host, DpwaOptions options, WorkerAddress rendezvous)
{
    /// <summary>The value of --wait.</summary>
    public TimeSpan? Wait { get; set; }

    public VirtualHost Host => host;

    /// <summary>The messages for the user.</summary>
    public List<string> Messages { get; } = [];

    public List<string> FinishedRuns { get; } = [];

    public LeaseKeeper LeaseKeeper { get; private set; } = null!;

    public RankContacts Contacts => field ??= ContactsOf(options.Cluster);

    /// <summary>Returns its rank when the machine would start its worker.</summary>
    /// <param name="renewalsFail">true to renew the lease in the name of another cluster, which the run rejects.</param>
    public async Task<int> JoinAsync(bool renewalsFail)
    {
        var search = new RankSearch(Contacts, Wait, Messages.Add) { FinishedRuns = FinishedRuns };
        LeaseKeeper = new(renewalsFail ? ContactsOf("another") : Contacts);
        LeaseKeeper.Add(await search.AcquireAsync(earlier: null, wanted: null));
        await Gathering.WaitAsync(LeaseKeeper, options.Discovery!.Gossip!.Value, wait: null, search.IsGathering, Messages.Add, default);
        LeaseKeeper.Start();
        return LeaseKeeper.Leases[0].Rank;
    }

    private RankContacts ContactsOf(string cluster) =>
        new(new(host, Name: "", options with { Cluster = cluster, TimeProvider = host }), [rendezvous], known: () => []);
}
