using Dpwa.Model;
using Dpwa.Model.Codecs;
using Dpwa.Protocol;
using Dpwa.Rpc;

namespace Dpwa.Algorithms;

/// <summary>
/// Decides for each peer whether whole models cross or only their difference, and agrees with it how finely that is rounded. The caller of
/// each method without a link holds <see cref="RpcEndpoint.Gate"/>.
/// </summary>
internal sealed class DifferenceExchange(Worker worker)
{
    /// <summary>The most peers whose scales are remembered: each takes a thousandth of the model's memory.</summary>
    private const int MaxPeers = 100;

    private readonly bool _isPossible = QuantizedTransfer.Fit(worker.Layout!);

    /// <summary>
    /// The peers with which to exchange a whole model next: the difference was too large, or the peer's model was refused, which is the
    /// value.
    /// </summary>
    private readonly Dictionary<ulong, bool> _whole = [];

    /// <summary>
    /// How finely the difference from each peer was rounded last: that from a slow one is larger. A new peer begins with what fitted
    /// others.
    /// </summary>
    private readonly Dictionary<ulong, byte[]> _scales = [];
    private readonly byte[] _lastScales = QuantizedTransfer.FirstScales(worker.Layout!);
    private QuantizedTransfer? _free;

    /// <summary>Returns how this worker wants the models to be sent in an exchange with a peer.</summary>
    public PayloadCodec Wanted(ulong peer) =>
        !_isPossible || _whole.ContainsKey(peer) ? PayloadCodec.Float32
        : worker.Options.Codec == PayloadCodec.Auto ? worker.Pace.Codec
        : worker.Options.Codec;

    /// <summary>Returns the answer to an offer, with the decision: only the difference crosses if one wants that, and both can.</summary>
    public MessageHeader Decide(Link link, Snapshot own, in MessageHeader answer)
    {
        bool isWanted = answer.Codec == PayloadCodec.Difference || link.Theirs.Codec == PayloadCodec.Difference;
        return answer with { Codec = isWanted && !NeedsWhole(link, own, answer) ? PayloadCodec.Difference : PayloadCodec.Float32 };
    }

    /// <summary>Whether the last model of a peer was refused.</summary>
    public bool HasRefused(ulong peer) => _whole.GetValueOrDefault(peer);

    /// <summary>Tells the peer how finely this worker would round each block of its model, and hears the same.</summary>
    /// <exception cref="TransportException">The connection has ended, or the peer has decided against this worker's offer.</exception>
    public async ValueTask<QuantizedTransfer> AgreeAsync(Link link, Snapshot own, MessageHeader mine)
    {
        if (NeedsWhole(link, own, mine))
        {
            link.Abort();
            throw new TransportException(
                new(FailureKind.Protocol, $"{link.PeerName} sends a difference, but this worker wants whole models"));
        }

        // The last one may still be in use, because a worker can be in two exchanges.
        QuantizedTransfer differences = Interlocked.Exchange(ref _free, null) ?? new(own.Layout);
        lock (worker.Gate)
            differences.Propose(_scales.GetValueOrDefault(link.Peer, _lastScales), _lastScales);
        Failure failure = await link.Transfer.MoveAsync(differences.Mine, differences.Theirs).ConfigureAwait(false);
        if (failure.Text is not null)
        {
            link.Abort();
            throw new TransportException(failure);
        }

        // Averaging the moments of the optimizers helps only if the workers' data differ.
        differences.Begin(own, (uint)link.Theirs.Request, withMoments: mine.HasDrift || link.Theirs.HasDrift);
        return differences;
    }

    /// <summary>Notes an exchange.</summary>
    /// <param name="peer">The id of the peer.</param>
    /// <param name="differences">What has crossed; null for whole models.</param>
    /// <param name="isRefused">Whether the peer's model was too far away. It must be sent whole next, to be recognized.</param>
    public void Exchanged(ulong peer, QuantizedTransfer? differences, bool isRefused)
    {
        if (isRefused || differences is { AreTooLarge: true })
            _whole[peer] = isRefused;
        else
            _whole.Remove(peer);
        if (differences is not null && !isRefused)
            Learn(peer, differences.Learned);
        _free = differences ?? _free;
    }

    /// <summary>Notes that a model may take too long for this network, so that the next exchange is one of differences.</summary>
    public void TimedOut(ulong peer, TimeSpan time)
    {
        worker.Pace.Exchanged(time, isDifference: false, isOwn: true);
        _whole.Remove(peer);
    }

    /// <summary>A worker that takes over the other's model needs all of it, and in shared memory nothing crosses.</summary>
    private bool NeedsWhole(Link link, Snapshot own, in MessageHeader mine) =>
        mine.Codec == PayloadCodec.Float32
        || link.Theirs.Codec == PayloadCodec.Float32
        || link.Memory is not null
        || worker.FactorFor(own, link.Theirs) != 0.5;

    private void Learn(ulong peer, ReadOnlySpan<byte> scales)
    {
        if (!_scales.TryGetValue(peer, out byte[]? known))
        {
            if (_scales.Count == MaxPeers)
                _scales.Clear();
            known = _scales[peer] = new byte[scales.Length];
        }

        scales.CopyTo(known);
        scales.CopyTo(_lastScales);
    }
}
