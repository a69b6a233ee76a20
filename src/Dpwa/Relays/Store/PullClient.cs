using Dpwa.Membership;
using Dpwa.Peers;
using Dpwa.StateTransfer;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Relays.Store;

/// <summary>Asks a worker or a relay for its model as a tool, which the run does not count or wait for.</summary>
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

    public TimeSpan Timeout => _client.Options.Timeout;

    /// <summary>The time that a fragment should take, and the pause after one that has failed.</summary>
    public TimeSpan Pause => Timeout / 5;

    /// <summary>The time without progress after which a download is given up.</summary>
    public TimeSpan Deadline => _client.Deadline;

    public async ValueTask<Response<Manifest>> DescribeAsync()
    {
        Response<Manifest> response = await Manifest.FetchAsync(_client, _source).ConfigureAwait(false);

        // The response arrives on the connection's thread, which the caller must not block.
        await _client.PauseAsync(TimeSpan.Zero).ConfigureAwait(false);
        return response;
    }

    /// <summary>Returns the source of a <see cref="PassiveDownload"/> into a copy.</summary>
    public DownloadSource Open(PassiveCopy copy, FetchRequest request)
    {
        _fingerprint = copy.Replica.Layout.Fingerprint;
        return new DownloadSource(_client, _client, copy.Replica, _source, request, new FragmentSize(Pause, _source));
    }

    public void WriteRunHeader(ref WireWriter writer) => new SenderHeader { Fingerprint = _fingerprint }.Write(ref writer);

    public ValueTask AnswerAsync(Link link) => link.RefuseAsync(RefusalReason.Unsupported);

    public void Dispose() => _client.Connections.Drop(_source.Id);
}
