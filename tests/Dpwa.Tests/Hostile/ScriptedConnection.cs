using Dpwa.Protocol;
using Dpwa.Rpc;
using Dpwa.Simulation;

namespace Dpwa.Tests.Hostile;

/// <summary>The hostile side of a connection in the simulator. It is closed when its script returns.</summary>
internal sealed class ScriptedConnection(IDuplex duplex, VirtualCluster cluster)
{
    private static readonly int ModelSize = Answers.Model(Answers.Values).Length;

    /// <summary>Runs a script until it returns or the worker closes the connection.</summary>
    public async ValueTask RunAsync(Func<ScriptedConnection, Task> script)
    {
        using (duplex)
        {
            try
            {
                await script(this);
            }
            catch (EndOfStreamException)
            {
                // The worker has closed the connection.
            }
        }
    }

    public void Send(ReadOnlySpan<byte> bytes) => duplex.Post(bytes);

    /// <summary>Reads the header of a request or of an answer. Heartbeats before it get no reply.</summary>
    public async Task<MessageHeader> Header()
    {
        while (true)
        {
            if (await AnyHeader() is { Type: not MessageType.Heartbeat } header)
                return header;
        }
    }

    /// <summary>Reads the header of the next message, and discards its attachment.</summary>
    public async Task<MessageHeader> AnyHeader()
    {
        Assert.Equal(HeaderFault.None, MessageHeader.TryRead(await Receive(MessageHeader.Size), out MessageHeader header));
        await Receive(header.AttachmentLength);
        return header;
    }

    /// <summary>Answers the next request. After an offer that it has accepted, it completes the swap.</summary>
    public async Task Answer(Func<MessageHeader, byte[]> answerTo)
    {
        byte[] answer = answerTo(await Header());
        Send(answer);
        await Confirm(answer);
    }

    /// <summary>Completes the swap if an answer has started one.</summary>
    public async Task Confirm(byte[] answer)
    {
        if (MessageHeader.TryRead(answer, out MessageHeader header) != HeaderFault.None || header.Type != MessageType.Accepted)
            return;
        Send(await ReceiveModel());
        await Receive(MessageHeader.TrailerSize);
    }

    /// <summary>Reads the worker's model in a swap, and returns the receipt for it.</summary>
    public async Task<byte[]> ReceiveModel() => (await Receive(ModelSize))[^MessageHeader.TrailerSize..];

    public async Task Pause(TimeSpan time) => await cluster.Events.Until(cluster.Now + time);

    /// <summary>Discards all data until the worker closes the connection.</summary>
    public async Task UntilClosed()
    {
        while (true)
            await Receive(1);
    }

    public async Task<byte[]> Receive(int count)
    {
        byte[] bytes = new byte[count];
        for (int have = 0; have < count;)
        {
            int received = (await duplex.MoveAsync(default, bytes.AsMemory(have))).Received;
            have += received > 0 ? received : throw new EndOfStreamException();
        }

        return bytes;
    }
}
