using Dpwa.Peers;
using Dpwa.Transport.Wire;

namespace Dpwa.Transport;

/// <summary>One call, on either side: a request, a response, and the transfer that they agree on.</summary>
internal interface ICall
{
    /// <summary>The peer's request or response.</summary>
    ReceivedMessage Message { get; }

    /// <summary>The record of the peer; null for a tool or an unknown worker.</summary>
    PeerRecord? Record { get; }

    /// <summary>The name and address of the peer, for messages.</summary>
    string PeerName { get; }

    /// <summary>Whether the peer's offer has collided with one of this worker, which the peer will therefore ignore.</summary>
    bool ReplacesOwnOffer { get; }

    /// <summary>Whether the two sides read each other's snapshots instead of sending them.</summary>
    bool SharesMemory { get; }

    /// <summary>Moves the payloads that follow the response.</summary>
    IPayloadTransfer Transfer { get; }

    /// <summary>Answers the peer's request. If there is a body, send it with <see cref="Transfer"/> next.</summary>
    void Answer<T>(in T answer, long bodyLength = 0, RefusalReason reason = default)
        where T : IMessage;

    /// <summary>Ends a call that this worker has made. A peer's call ends when its handler returns.</summary>
    void Release();

    /// <summary>Ends the connection. May be called on any thread.</summary>
    void Abort();
}

/// <summary>Extensions of <see cref="ICall"/>.</summary>
internal static class CallExtensions
{
    extension(ICall call)
    {
        /// <summary>Returns a binary message that has been read from the peer's fields, unless one was invalid.</summary>
        /// <remarks>Bytes that are left are ignored, so that a later version can append fields.</remarks>
        /// <exception cref="TransportException">The message is invalid, and the connection has been aborted.</exception>
        public T Valid<T>(T message, in WireReader fields) => fields.HasFailed ? throw call.InvalidMessage() : message;

        /// <summary>Parses the peer's fields, and converts them with a function that checks them with <see cref="Untrusted"/>.</summary>
        /// <exception cref="TransportException">The message is invalid, and the connection has been aborted.</exception>
        public T Read<TSchema, T>(Google.Protobuf.MessageParser<TSchema> parser, Func<TSchema, T> convert)
            where TSchema : Google.Protobuf.IMessage<TSchema> => call.ReadBody(call.Message.Fields.Rest, parser, convert);

        /// <summary>Does the same for a body, whose size <see cref="SmallCalls"/> has limited.</summary>
        /// <exception cref="TransportException">The body is invalid, and the connection has been aborted.</exception>
        public T ReadBody<TSchema, T>(ReadOnlySpan<byte> body, Google.Protobuf.MessageParser<TSchema> parser, Func<TSchema, T> convert)
            where TSchema : Google.Protobuf.IMessage<TSchema> =>
            Protobuf.TryDecode(body, parser, convert, out T? value) ? value : throw call.InvalidMessage();

        /// <summary>Answers the peer's request with a message that has no fields.</summary>
        public void Answer(MessageType type) => call.Answer(new RawMessage(type));

        /// <summary>Sends the whole answer to the peer's request, with a small body if there is one.</summary>
        public async ValueTask AnswerAsync<T>(T answer, byte[]? body = null)
            where T : IMessage
        {
            call.Answer(answer, body?.Length ?? 0);
            if (body is [_, ..])
                await call.Transfer.MoveAsync(new BytesPayload(body), incoming: null).ConfigureAwait(false);
        }

        public void Refuse(RefusalReason reason) => call.Answer(new RawMessage(MessageType.Refusal), reason: reason);

        /// <summary>Refuses the peer's request, as the whole of an answer.</summary>
        public ValueTask RefuseAsync(RefusalReason reason)
        {
            call.Refuse(reason);
            return default;
        }

        /// <summary>Receives a small payload.</summary>
        /// <exception cref="TransportException">The connection has ended, or was aborted because the payload is damaged.</exception>
        public async ValueTask<byte[]> ReceiveAsync(int length)
        {
            byte[] bytes = new byte[length];
            Failure failure = await call.Transfer.MoveAsync(outgoing: null, new BytesPayload(bytes)).ConfigureAwait(false);
            return !failure.Exists ? bytes : throw call.Abort(failure);
        }

        /// <summary>Ends the connection in the middle of a call, and returns the exception to throw.</summary>
        public TransportException Abort(in Failure failure)
        {
            call.Abort();
            return new(failure);
        }

        /// <summary>Ends the connection because the peer has violated the protocol, and returns the exception to throw.</summary>
        public TransportException Violation(string what) => call.Abort(new(FailureKind.Protocol, $"{call.PeerName} {what}"));

        private TransportException InvalidMessage() => call.Violation($"sent an invalid {call.Message.Type} message");
    }
}
