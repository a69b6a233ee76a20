using Dpwa.Transport.Peers;
using Dpwa.Transport.Wire;

namespace Dpwa.Transport.Rpc;

/// <summary>The response of a peer to a request, or the failure.</summary>
/// <param name="Failure">The failure, or <c>default</c> on success.</param>
/// <param name="Value">The response; <c>default</c> after a failure.</param>
internal readonly record struct Response<T>(Failure Failure, T? Value = default)
{
    public bool IsSuccess => Failure.Text is null;

    /// <summary>The underlying exception, if any.</summary>
    public Exception? Cause { get; init; }
}

/// <summary>Makes the calls that consist of a request and a small response. Larger transfers use <see cref="Connections"/>.</summary>
internal sealed class RpcClient(RpcEndpoint endpoint)
{
    /// <summary>Sends a request, and returns the body of the response, which may have up to a number of bytes.</summary>
    public ValueTask<Response<byte[]>> GetAsync<TRequest>(PeerRecord peer, TRequest request, long maxBody)
        where TRequest : IMessage => AskAsync(peer, request, static (_, body) => body, maxBody);

    /// <summary>Sends a request, and returns the response.</summary>
    /// <param name="peer">The peer.</param>
    /// <param name="request">The request.</param>
    /// <param name="read">
    /// Reads the response from the link and its body. It throws a <see cref="TransportException"/> if that is invalid.
    /// </param>
    /// <param name="maxBody">The maximum size of the body in bytes, if the response has one.</param>
    public async ValueTask<Response<T>> AskAsync<TRequest, T>(
        PeerRecord peer, TRequest request, Func<Link, byte[], T> read, long maxBody = 0)
        where TRequest : IMessage
    {
        using ResponseLease response = await endpoint.Connections.AskAsync(peer, request).ConfigureAwait(false);
        if (response.Failure.Text is not null)
            return new(response.Failure) { Cause = response.Cause };

        Link link = response.Link!;
        try
        {
            ulong length = link.Theirs.BodyLength;
            if (link.Theirs.Type.HasBody() && (length == 0 || length > (ulong)maxBody))
                throw link.Abort(
                    new(FailureKind.Protocol, $"{link.PeerName} announced a body of {length:N0} bytes; expected {maxBody:N0}"));
            byte[] body = length == 0 ? [] : await link.Transfer.ReceiveAsync((int)length).ConfigureAwait(false);
            return new(default, read(link, body));
        }
        catch (TransportException e)
        {
            return new(e.Failure);
        }
    }
}
