using Dpwa.Codecs;
using Dpwa.Model;
using Dpwa.Rpc;

namespace Dpwa.Gossip;

/// <summary>Agrees with a peer on the scales of a quantized transfer, and remembers for each peer which ones have fitted.</summary>
internal sealed class ScaleAgreement(ParameterLayout layout)
{
    /// <summary>The maximum number of peers whose scales are remembered. Each takes a thousandth of the model's memory.</summary>
    private const int MaxPeers = 100;

    private readonly Dictionary<ulong, byte[]> _scales = [];

    /// <summary>The scales of the last exchange, with which a new peer begins.</summary>
    private readonly byte[] _lastScales = QuantizedCodec.FirstScales(layout);
    private QuantizedCodec? _free;

    /// <summary>Exchanges the proposed scales, and returns the codec for the transfer that follows.</summary>
    /// <exception cref="TransportException">The connection has ended.</exception>
    public async ValueTask<QuantizedCodec> AgreeAsync(Link link, Snapshot own, IncomingPayload theirs)
    {
        // The last codec may still be in use, because a worker can be in two exchanges.
        QuantizedCodec codec = Interlocked.Exchange(ref _free, null) ?? new(layout);
        lock (_scales)
            codec.Propose(theirs.Range, _scales.GetValueOrDefault(link.Peer, _lastScales), _lastScales);
        Failure failure = await link.Transfer.MoveAsync(codec.OwnScales, codec.PeerScales).ConfigureAwait(false);
        if (failure.Text is not null)
        {
            link.Abort();
            throw new TransportException(failure);
        }

        codec.Begin(own, theirs, seed: (uint)link.Theirs.Request);
        return codec;
    }

    /// <summary>Remembers the scales that a finished transfer suggests, and takes its codec back.</summary>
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
        }

        Volatile.Write(ref _free, codec);
    }
}
