using Dpwa.Transport;
using Dpwa.Transport.Rpc;

namespace Dpwa.Relays;

/// <summary>Opens the circuits with which a worker accepts calls, and serves them as incoming connections.</summary>
/// <remarks>
/// Each attempt takes a thread and a socket, and it is the relay that asks for it. So at most
/// <see cref="DpwaOptions.MaxConnections"/> are in progress. A caller whose call is not accepted reports that, and calls again.
/// </remarks>
internal sealed class CallAcceptor(RpcEndpoint endpoint)
{
    private int _attempts;

    /// <summary>Accepts a call in the background. Returns false if too many attempts are in progress.</summary>
    /// <param name="open">Opens the circuit. It may block, and fails with null or a <see cref="TransportException"/>.</param>
    public bool TryAccept(Func<ValueTask<IDuplex?>> open)
    {
        if (Interlocked.Increment(ref _attempts) > endpoint.Options.MaxConnections)
        {
            Interlocked.Decrement(ref _attempts);
            return false;
        }

        endpoint.Host.Run(async () =>
        {
            if (await TryOpenAsync(open).ConfigureAwait(false) is { } duplex)
                await endpoint.Connections.AcceptedAsync(duplex).ConfigureAwait(false);
        });
        return true;
    }

    private async ValueTask<IDuplex?> TryOpenAsync(Func<ValueTask<IDuplex?>> open)
    {
        try
        {
            return await open().ConfigureAwait(false);
        }
        catch (Exception e)
        {
            // The address is a peer's, and an exception on this thread would end the process.
            if (e is not TransportException)
                endpoint.Unexpected(e);
            return null;
        }
        finally
        {
            Interlocked.Decrement(ref _attempts);
        }
    }
}
