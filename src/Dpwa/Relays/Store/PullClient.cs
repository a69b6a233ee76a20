using Dpwa.Membership;
using Dpwa.Peers;
using Dpwa.Progress;
using Dpwa.StateTransfer;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Relays.Store;

/// <summary>Downloads the model of a worker or a relay as a tool, which the run does not count or wait for.</summary>
/// <remarks>Unlike a <see cref="Download"/>, it needs no second copy of the model, and no heartbeats to decide when to give up.</remarks>
internal sealed class PullClient : IEndpointOwner, IDisposable
{
    private readonly RpcEndpoint _client;
    private readonly PeerRecord _source;
    private ulong _fingerprint;

    /// <param name="self">This side.</param>
    /// <param name="source">The name of the worker or the relay.</param>
    /// <param name="timeout">The time that it has for an answer.</param>
    /// <param name="connect">Opens a connection to it.</param>
    public PullClient(RpcEndpoint self, string source, TimeSpan timeout, Func<ValueTask<IDuplex>> connect)
    {
        Source = source;
        _client = self.NewClient(timeout, [new(source, "", 0)]);
        _client.Owner = this;
        _client.Dialer.OnlyRoute = connect;
        _source = _client.Peers.Record(NameHash.Of(source))!;
    }

    public string Source { get; }

    public async ValueTask<Response<Manifest>> DescribeAsync()
    {
        Response<Manifest> response = await Manifest.FetchAsync(_client, _source).ConfigureAwait(false);

        // The response arrives on the connection's thread, which the caller must not block.
        await _client.PauseAsync(TimeSpan.Zero).ConfigureAwait(false);
        return response;
    }

    /// <summary>Overwrites a copy that nobody reads, and publishes it. Returns the failure, if any.</summary>
    /// <remarks>An anchor changes during the download, so the copy gets the ledger that came with the first fragment.</remarks>
    /// <param name="manifest">The model.</param>
    /// <param name="copy">The memory.</param>
    /// <param name="arrived">Called after each fragment, with the bytes so far.</param>
    /// <param name="isWanted">Returns false to give up.</param>
    public async ValueTask<Failure> ReadAsync(
        Manifest manifest, PassiveCopy copy, Action<long, DownloadSource> arrived, Func<bool> isWanted)
    {
        TimeSpan interval = _client.Options.Timeout / 5;
        TimeSpan progressedAt = _client.Now;
        var source = new DownloadSource(_client, _client, copy.Replica, _source, new(Sequence: manifest.Sequence), new(interval, _source));
        _fingerprint = manifest.Layout.Fingerprint;
        ModelInfo first = default;
        var ledger = new Ledger();
        long length = copy.Memory.Length;
        long start = 0;
        while (start < length)
        {
            var range = new ByteRange(start, Math.Min(length, start + ParameterLayout.Aligned(source.FragmentBytes)));
            Failure failure = isWanted()
                ? await source.FetchAsync(range, copy.Memory).ConfigureAwait(false)
                : new(FailureKind.Leaving, "the download was canceled");
            await _client.PauseAsync(failure.Exists ? interval : TimeSpan.Zero).ConfigureAwait(false);

            // Retry the fragment after a transient failure, unless nothing has arrived for a whole deadline.
            if (failure.IsTransient && _client.Now < progressedAt + _client.Deadline)
                continue;
            if (failure.Exists)
                return failure;
            if (start == 0)
            {
                first = source.Info!.Value;
                ledger.CopyFrom(source.Ledger);
            }

            start = range.End;
            progressedAt = _client.Now;
            arrived(start, source);
        }

        copy.Publish(manifest with { Offer = manifest.Offer with { ContainedSteps = ledger.ContainedSteps } }, first, ledger);
        await source.EndAsync().ConfigureAwait(false);
        await _client.PauseAsync(TimeSpan.Zero).ConfigureAwait(false);
        return default;
    }

    public void WriteRunHeader(ref WireWriter writer) => new SenderHeader { Fingerprint = _fingerprint }.Write(ref writer);

    public ValueTask AnswerAsync(Link link) => link.RefuseAsync(RefusalReason.Unsupported);

    public void Dispose() => _client.Connections.Drop(_source.Id);
}
