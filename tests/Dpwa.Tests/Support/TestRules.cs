namespace Dpwa.Tests.Support;

/// <summary>Each worker exchanges with the next one.</summary>
internal sealed class RingRule : GossipRule
{
    public override string? ChoosePeer(PeerChoice peers) => Chosen(peers.Workers[(peers.Self + 1) % peers.Workers.Count], peers);

    private static string? Chosen(string next, PeerChoice peers) => peers.IsAvailable(next) ? next : peers.Random();
}

/// <summary>
/// A new random matching in each step, which all workers derive from a common seed. The first worker of each pair asks.
/// </summary>
internal sealed class MatchingRule(int seed) : GossipRule
{
    public override string? ChoosePeer(PeerChoice peers)
    {
        int[] order = [.. Enumerable.Range(0, peers.Workers.Count)];
        new Random(unchecked((int)(seed + peers.Step) * (int)2_654_435_769)).Shuffle(order);
        int place = Array.IndexOf(order, peers.Self);
        return place % 2 == 0 && place + 1 < order.Length ? peers.Workers[order[place + 1]] : null;
    }
}

/// <summary>In each step, one random worker asks a random peer.</summary>
internal sealed class OnePairRule : GossipRule
{
    private readonly Random _random = new(1);
    private (long Step, int Worker) _turn;

    public override string? ChoosePeer(PeerChoice peers)
    {
        if (peers.Step != _turn.Step)
            _turn = (peers.Step, _random.Next(peers.Workers.Count));
        return peers.Self == _turn.Worker ? peers.Random() : null;
    }
}

/// <summary>Asks the available workers in their order.</summary>
internal sealed class InOrderRule : GossipRule
{
    public override string? ChoosePeer(PeerChoice peers) => peers.Workers.FirstOrDefault(peers.IsAvailable);
}

/// <summary>Chooses the peer that a test names, or none.</summary>
internal sealed class ChoosingRule(Func<string?> peer) : GossipRule
{
    public override string? ChoosePeer(PeerChoice peers) => peer();
}

/// <summary>Averages with a factor that a test computes.</summary>
internal sealed class FactorRule(Func<MixingContext, double> factor) : GossipRule
{
    public override double Factor(in MixingContext both) => factor(both);
}
