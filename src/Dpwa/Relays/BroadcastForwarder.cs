using Dpwa.Configuration;
using Dpwa.Membership;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Streams;

namespace Dpwa.Relays;

/// <summary>Forwards the workers' broadcasts in a relay, so that a worker uploads each one once, and not once per circuit.</summary>
/// <remarks>Only workers with the same method, model and run number hear each other. They check the rest themselves.</remarks>
internal sealed class BroadcastForwarder(RpcEndpoint relay, Action<Link, ReadOnlySpan<byte>> heard)
{
    private readonly Lock _lock = new();
    private readonly Dictionary<Training, Group> _groups = [];
    private long _forwardedBefore;

    public long BytesForwarded
    {
        get
        {
            lock (_lock)
                return _forwardedBefore + _groups.Values.Sum(group => group.Mesh.BytesForwarded);
        }
    }

    /// <summary>Serves the stream of a worker with a timeout, until it ends.</summary>
    public async ValueTask AnswerAsync(Link link, TimeSpan timeout)
    {
        var header = SenderHeader.Of(link);
        var training = new Training(StreamRequest.Read(link).Method, header.Fingerprint, header.Run.Number);
        StreamMesh mesh = Enter(training, timeout);
        try
        {
            relay.Connections.Detach(link);
            await mesh.AnswerAsync(link).ConfigureAwait(false);
        }
        finally
        {
            Leave(training);
        }
    }

    private StreamMesh Enter(Training training, TimeSpan timeout)
    {
        lock (_lock)
        {
            if (!_groups.TryGetValue(training, out Group? group))
            {
                // The mesh knows no addresses, so it never dials.
                RpcEndpoint endpoint = relay.NewClient(timeout, [.. WorkerNames.AllWorkers(relay.Options)]);
                var owner = new StreamOwner(training.Method, static (_, _, _) => true);
                group = new Group(new StreamMesh(endpoint, owner) { Heard = heard });
                _groups[training] = group;
                group.Mesh.Start();
            }

            group.Streams++;
            return group.Mesh;
        }
    }

    private void Leave(Training training)
    {
        Group group;
        lock (_lock)
        {
            group = _groups[training];
            group.Streams--;
            if (group.Streams > 0)
                return;
            _forwardedBefore += group.Mesh.BytesForwarded;
            _groups.Remove(training);
        }

        group.Mesh.Close();
    }

    private readonly record struct Training(string Method, ulong Fingerprint, byte Number);

    private sealed class Group(StreamMesh mesh)
    {
        public StreamMesh Mesh => mesh;

        public int Streams { get; set; }
    }
}
