using Dpwa.Configuration;
using Dpwa.Membership;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Streams;
using Dpwa.Transport.Wire;

namespace Dpwa.Relays;

/// <summary>Forwards the workers' broadcasts in a relay, so that a worker uploads each one once, and not once per circuit.</summary>
/// <remarks>It serves one run at a time. Workers that have already begun the next one use their circuits meanwhile.</remarks>
internal sealed class BroadcastForwarder(RpcEndpoint relay, Action<Link, ReadOnlySpan<byte>> heard)
{
    private readonly Lock _lock = new();
    private (string Method, ulong Fingerprint, byte Number) _run;
    private StreamMesh? _mesh;
    private int _streams;
    private long _forwardedBefore;

    public long BytesForwarded
    {
        get
        {
            lock (_lock)
                return _forwardedBefore + (_mesh?.BytesForwarded ?? 0);
        }
    }

    /// <summary>Serves the stream of a worker with a timeout, until it ends.</summary>
    public async ValueTask AnswerAsync(Link link, TimeSpan timeout)
    {
        if (TryEnter(link, timeout) is not { } mesh)
        {
            link.Refuse(RefusalReason.Busy);
            return;
        }

        try
        {
            relay.Connections.Detach(link);
            await mesh.AnswerAsync(link).ConfigureAwait(false);
        }
        finally
        {
            Leave(mesh);
        }
    }

    private StreamMesh? TryEnter(Link link, TimeSpan timeout)
    {
        var header = RunHeader.Of(link);
        (string Method, ulong, byte) run = (StreamRequest.Read(link).Method, header.Fingerprint, header.Run.Number);
        lock (_lock)
        {
            if (_mesh is null)
            {
                // The mesh knows no addresses, so it never dials.
                _run = run;
                RpcEndpoint endpoint = relay.NewClient(timeout, [.. WorkerNames.AllWorkers(relay.Options)]);
                _mesh = new(endpoint, new(run.Method, static (_, _, _) => true, MaxQueuedBytes: 16 << 20)) { Heard = heard };
                _mesh.Start();
            }

            if (run != _run)
                return null;
            _streams++;
            return _mesh;
        }
    }

    private void Leave(StreamMesh mesh)
    {
        lock (_lock)
        {
            _streams--;
            if (_streams > 0)
                return;
            _forwardedBefore = BytesForwarded;
            _mesh = null;
        }

        mesh.Close();
    }
}
