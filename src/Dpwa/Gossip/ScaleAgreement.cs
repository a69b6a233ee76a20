using System.Collections;
using Dpwa.Codecs;
using Dpwa.Model;
using Dpwa.Rpc;

namespace Dpwa.Gossip;

/// <summary>Negotiates the scales of a quantized transfer, and remembers the scales that worked for each peer.</summary>
internal sealed class ScaleAgreement(ParameterLayout layout)
{
    /// <summary>The maximum number of peers whose scales are remembered. Each takes a thousandth of the model's memory.</summary>
    private const int MaxPeers = 100;

    private readonly Dictionary<ulong, byte[]> _scales = [];

    /// <summary>The scales of the last exchange, with which a new peer begins.</summary>
    private readonly byte[] _lastScales = QuantizedCodec.FirstScales(layout);

    /// <summary>Whether a group has been exchanged. Until then it takes the median scale of the last exchange.</summary>
    private readonly BitArray _isKnown = new(QuantizedLayout.Of(layout).Count);
    private byte _typical = Quantizer.FirstScale;

    /// <summary>
    /// The expected growth of a scale between two exchanges of its group. On a slow link, these are many steps apart, and
    /// during a warm-up each group would miss several times in a row. The fragments before it show the trend.
    /// </summary>
    private int _headroom;

    /// <summary>The codecs that are not in use. A worker can be in several exchanges.</summary>
    private readonly Stack<QuantizedCodec> _free = [];

    /// <summary>Estimates the largest difference between this worker and a mean of its peers in a group: about three steps.</summary>
    public float UsualDistance(int group)
    {
        lock (_scales)
            return 3 * Quantizer.StepOf(_isKnown[group] ? _lastScales[group] : _typical);
    }

    /// <summary>Exchanges the proposed scales, and returns the codec for the transfer that follows.</summary>
    /// <exception cref="TransportException">The connection has ended.</exception>
    public async ValueTask<QuantizedCodec> AgreeAsync(Link link, Snapshot own, IncomingPayload theirs)
    {
        QuantizedCodec codec;
        int headroom;
        lock (_scales)
        {
            codec = _free.Count > 0 ? _free.Pop() : new(layout);
            Range groups = QuantizedLayout.Of(layout).GroupsOf(theirs.Range);
            for (int i = groups.Start.Value; i < groups.End.Value; i++)
                _lastScales[i] = _isKnown[i] ? _lastScales[i] : _typical;
            headroom = IsFragment(groups) ? _headroom : 0;
            codec.Propose(theirs.Range, _scales.GetValueOrDefault(link.Peer, _lastScales), _lastScales);
        }

        if (headroom > 0)
            codec.Raise(own, theirs.Range, headroom);
        Failure failure = await link.Transfer.MoveAsync(codec.OwnScales, codec.PeerScales).ConfigureAwait(false);
        if (failure.Text is not null)
        {
            link.Abort();
            throw new TransportException(failure);
        }

        codec.Begin(own, theirs, seed: (uint)link.Theirs.Request);
        return codec;
    }

    /// <summary>Stores the scales learned in a completed transfer, and returns its codec to the pool.</summary>
    public void Learn(ulong peer, QuantizedCodec codec)
    {
        lock (_scales)
        {
            if (!_scales.TryGetValue(peer, out byte[]? known))
            {
                if (_scales.Count == MaxPeers)
                    _scales.Clear();
                known = _scales[peer] = new byte[_lastScales.Length];
            }

            codec.Learned.CopyTo(known.AsSpan(codec.Groups));
            codec.Learned.CopyTo(_lastScales.AsSpan(codec.Groups));
            _typical = Median(codec.Learned);
            if (IsFragment(codec.Groups))
                _headroom = Math.Clamp(_headroom + Trend(codec.Agreed, codec.Learned), 0, Quantizer.Growth);
            for (int i = codec.Groups.Start.Value; i < codec.Groups.End.Value; i++)
                _isKnown[i] = true;
            _free.Push(codec);
        }
    }

    private bool IsFragment(Range groups) => groups.End.Value - groups.Start.Value < _isKnown.Length;

    /// <summary>Returns 1 if most groups have missed, −1 if most have used a fraction of their range, and otherwise 0.</summary>
    private static int Trend(ReadOnlySpan<byte> agreed, ReadOnlySpan<byte> learned)
    {
        // A group that fits raises its scale by at most 2, and lowers it by 2 or more if its differences are at most 2 steps.
        const int change = 2;
        (int missed, int oversized) = (0, 0);
        for (int i = 0; i < agreed.Length; i++)
        {
            missed += learned[i] > agreed[i] + change ? 1 : 0;
            oversized += learned[i] <= agreed[i] - change ? 1 : 0;
        }

        return 2 * missed > agreed.Length ? 1 : 2 * oversized > agreed.Length ? -1 : 0;
    }

    private static byte Median(ReadOnlySpan<byte> scales)
    {
        Span<int> counts = stackalloc int[byte.MaxValue + 1];
        foreach (byte scale in scales)
            counts[scale]++;
        int median = 0;
        for (int below = counts[0]; 2 * below < scales.Length; below += counts[median])
            median++;
        return (byte)median;
    }
}
