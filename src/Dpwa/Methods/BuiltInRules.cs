namespace Dpwa.Methods;

/// <summary>Selects a random peer (<c>topology: random</c>, the default).</summary>
internal sealed class RandomRule : GossipRule;

/// <summary>
/// Selects a random peer, usually on the same machine (<c>topology: hosts</c>). On average, one worker per machine and step
/// selects a peer on another machine. The others get those parameters through exchanges on their own machine, so a slow
/// network carries one model per step instead of one per worker.
/// </summary>
internal sealed class HostRule : GossipRule
{
    // With two machines, about half of the draws return a peer on the other machine, so 16 draws almost always suffice.
    private const int MaxDraws = 16;

    public override string? ChoosePeer(PeerChoice peers)
    {
        string[] neighbors = [.. peers.Neighbors];
        bool isRemote = peers.Generator.Next(neighbors.Length + 1) == 0;
        return (isRemote ? Remote(peers, neighbors) : Local(peers, neighbors)) ?? peers.Random();
    }

    private static string? Local(PeerChoice peers, string[] neighbors)
    {
        string[] available = [.. neighbors.Where(peers.IsAvailable)];
        return available.Length == 0 ? null : available[peers.Generator.Next(available.Length)];
    }

    private static string? Remote(PeerChoice peers, string[] neighbors)
    {
        for (int i = 0; i < MaxDraws; i++)
        {
            if (peers.Random() is { } name && !neighbors.Contains(name))
                return name;
        }

        return null;
    }
}
