using Dpwa.Simulation.Machines;
using Dpwa.Tests.Support;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Faults.Hostile;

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
    public async Task<WireMessage> Header()
    {
        while (true)
        {
            if (await AnyHeader() is { Type: not (MessageType.Heartbeat or MessageType.HeartbeatReply) } header)
                return header;
        }
    }

    /// <summary>Reads the next message, without its body.</summary>
    public Task<WireMessage> AnyHeader() => Frames.ReadAsync(duplex);

    /// <summary>Answers the next request. After an offer that it has accepted, it completes the swap.</summary>
    public async Task Answer(Func<WireMessage, byte[]> answerTo)
    {
        byte[] answer = answerTo(await Header());
        Send(answer);
        await Confirm(answer);
    }

    /// <summary>Completes the swap if an answer has started one.</summary>
    public async Task Confirm(byte[] answer)
    {
        if (Envelope.TryRead(answer, out Envelope header) != EnvelopeFault.None || header.Type != MessageType.Acceptance)
            return;
        Send(await ReceiveModel());
        await Receive(Envelope.ChecksumSize);
    }

    /// <summary>Reads the worker's model in a swap, and returns the receipt for it.</summary>
    public async Task<byte[]> ReceiveModel() => (await Receive(ModelSize))[^Envelope.ChecksumSize..];

    public async Task Pause(TimeSpan time) => await cluster.Events.Until(cluster.Now + time);

    /// <summary>Discards all data until the worker closes the connection.</summary>
    public async Task UntilClosed()
    {
        while (true)
            await Receive(1);
    }

    public Task<byte[]> Receive(int count) => Frames.ReceiveAsync(duplex, count);
}
