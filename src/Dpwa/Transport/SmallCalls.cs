using Dpwa.Peers;
using Dpwa.Transport.Wire;

namespace Dpwa.Transport;

/// <summary>The response of a peer to a request, or the failure.</summary>
/// <param name="Failure">The failure, or <c>default</c> on success.</param>
/// <param name="Value">The response; <c>default</c> after a failure.</param>
internal readonly record struct Response<T>(Failure Failure, T? Value = default)
{
    public bool IsSuccess => !Failure.Exists;

    /// <summary>The underlying exception, if any.</summary>
    public Exception? Cause { get; init; }
}

/// <summary>Makes the calls that consist of a request and a small response.</summary>
internal static class SmallCalls
{
    /// <summary>Sends a request, and returns the body of the response, which may have up to a number of bytes.</summary>
    public static ValueTask<Response<byte[]>> GetAsync<TRequest>(this ITransport transport, PeerRecord peer, TRequest request, long maxBody)
        where TRequest : IMessage => transport.GetAsync(peer, request, static (_, body) => body, maxBody);

    /// <summary>Sends a request, and returns the response.</summary>
    /// <param name="transport">The transport.</param>
    /// <param name="peer">The peer.</param>
    /// <param name="request">The request.</param>
    /// <param name="read">
    /// Reads the response from the call and its body. It throws a <see cref="TransportException"/> if that is invalid.
    /// </param>
    /// <param name="maxBody">The maximum size of the body in bytes, if the response has one.</param>
    public static async ValueTask<Response<T>> GetAsync<TRequest, T>(
        this ITransport transport, PeerRecord peer, TRequest request, Func<ICall, byte[], T> read, long maxBody = 0)
        where TRequest : IMessage
    {
        using ResponseLease response = await transport.AskAsync(peer, request).ConfigureAwait(false);
        if (response.Failure.Exists)
            return new(response.Failure) { Cause = response.Cause };

        ICall call = response.Call!;
        try
        {
            ulong length = call.Message.Envelope.BodyLength;
            if (call.Message.Type.HasBody() && (length == 0 || length > (ulong)maxBody))
                throw call.Violation($"announced a body of {length:N0} bytes; expected {maxBody:N0}");
            byte[] body = length == 0 ? [] : await call.ReceiveAsync((int)length).ConfigureAwait(false);
            return new(default, read(call, body));
        }
        catch (TransportException e)
        {
            return new(e.Failure);
        }
    }
}
