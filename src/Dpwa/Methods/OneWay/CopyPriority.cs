using Dpwa.StateTransfer;

namespace Dpwa.Methods.OneWay;

/// <summary>Limits the gossip while this worker sends its model to a peer that waits for it, or to a relay that has none.</summary>
/// <remarks>
/// Connections share a link equally, so among the streams to several peers, a copy would get only a small part. The limit follows what
/// the copies really take, so that a slow receiver costs its sources little.
/// </remarks>
internal sealed class CopyPriority(PinnedSnapshots pins)
{
    /// <summary>The share of the upload that gossip keeps.</summary>
    public const double Floor = 0.25;

    /// <summary>The multiple of the copies' rate that gossip gives up, so that they can become faster.</summary>
    private const double Headroom = 3;

    /// <summary>The weight of the latest round in the usual rate.</summary>
    private const double Smoothing = 0.1;

    /// <summary>The recent bytes per second for each peer, while no copy was being sent.</summary>
    private double _usualRate;

    /// <summary>Records the bytes per second that a round has sent to each peer.</summary>
    public void Sent(double rate)
    {
        if (pins.CopyRate == 0)
            _usualRate = double.Lerp(_usualRate, rate, Smoothing);
    }

    /// <summary>Returns the bytes per second that gossip may send on each of a number of streams; null without a limit.</summary>
    public double? MaxRate(int streams)
    {
        double copyRate = pins.CopyRate / Math.Max(1, streams);
        if (copyRate == 0)
            return null;
        double upload = Math.Max(_usualRate, copyRate / (1 - Floor));
        return Math.Max(Floor * upload, _usualRate - Headroom * copyRate);
    }
}
