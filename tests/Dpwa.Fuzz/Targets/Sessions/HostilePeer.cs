using System.Runtime.InteropServices;
using Dpwa.Fuzz.Targets.Frames;
using Dpwa.Peers;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Fuzz.Targets.Sessions;

/// <summary>
/// Says what the input contains, up to the beginning of the next message, whenever the worker has said something. Random bytes could
/// never confirm the worker's model, so it confirms each that it gets.
/// </summary>
internal sealed class HostilePeer(SessionSettings settings, ReadOnlyMemory<byte> input)
{
    private ReadOnlyMemory<byte> _input = input;
    private int _questions;

    /// <summary>The number of exchanges and streams that the worker has asked for.</summary>
    public int Calls { get; private set; }

    public bool HasMore => !_input.IsEmpty;

    /// <summary>Talks on a connection until one side closes it.</summary>
    /// <param name="duplex">The connection.</param>
    /// <param name="begins">Whether the peer says something first.</param>
    public async ValueTask TalkAsync(IDuplex duplex, bool begins)
    {
        using IDuplex connection = duplex;
        var said = new List<byte>();
        byte[] received = new byte[1024];
        ReadOnlyMemory<byte> say = begins ? Next(new() { Sender = NameHash.Of(Session.Name) }) : default;
        const int trailer = Envelope.ChecksumSize;
        int model = (int)FrameBytes.Layout.PayloadLength + trailer;
        for (int before = _questions; !settings.Closes || HasMore || !say.IsEmpty || (!begins && _questions == before);)
        {
            Moved moved = await connection.MoveAsync(say, received).ConfigureAwait(false);
            if (moved == default)
                return;
            say = say[moved.Sent..];
            said.AddRange(received.AsSpan(0, moved.Received));
            while (TakeMessage(said) is { } message)
            {
                // A heartbeat is no question. Answers to it would use the input up before the first exchange.
                byte[] answer = message.Type is MessageType.Heartbeat or MessageType.HeartbeatReply && !begins ? [] : Next(message);
                say = (byte[])[.. say.Span, .. answer];
            }

            if (said.Count >= model && !CollectionsMarshal.AsSpan(said).StartsWith("DPWA"u8))
            {
                say = (byte[])[.. say.Span, .. said[(model - trailer)..model]];
                said.RemoveRange(0, model);
            }
        }
    }

    /// <summary>Removes a message from what the worker has said, and returns it; null if there is none yet.</summary>
    private Envelope? TakeMessage(List<byte> said)
    {
        Span<byte> bytes = CollectionsMarshal.AsSpan(said);
        int at = bytes.IndexOf("DPWA"u8);
        if (at < 0 || said.Count < at + Envelope.Size)
            return null;

        // The worker closes the connection after this frame, so there is nothing to answer.
        if (CloseFrame.TryRead(bytes[at..]) is not null)
            return null;
        FuzzTarget.Require(Envelope.TryRead(bytes[at..], out Envelope message) == EnvelopeFault.None, "the worker sent no message");
        int end = at + Envelope.Size + message.ContentWithChecksum;
        if (said.Count < end)
            return null;
        said.RemoveRange(0, end);
        _questions += message.Type is MessageType.Heartbeat or MessageType.HeartbeatReply ? 0 : 1;
        Calls += message.Type is MessageType.Offer or MessageType.Fetch or MessageType.StreamRequest ? 1 : 0;
        return message;
    }

    /// <summary>Returns what the peer says next. Random changes would not find the numbers that must fit.</summary>
    private byte[] Next(Envelope heard)
    {
        int end = _input.Length < 4 ? -1 : _input.Span[4..].IndexOf("DPWA"u8);
        byte[] next = _input[..(end < 0 ? _input.Length : end + 4)].ToArray();
        _input = _input[next.Length..];
        return settings.Has(SessionSettings.Fits) ? Fitted(next, heard) : next;
    }

    private byte[] Fitted(byte[] next, Envelope heard)
    {
        if (next.Length < Envelope.Size || Envelope.TryRead(next, out Envelope header) != EnvelopeFault.None)
            return next;
        (
            header with
            {
                Request = heard.Request,
                Sender = NameHash.Of(Session.Peer),
                Receiver = heard.Sender,
                Cluster = NameHash.Of(""),
            }
        ).Write(next);
        return next;
    }
}
