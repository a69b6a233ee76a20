using System.Net.Sockets;
using static TorchSharp.torch;

namespace Dpwa.Gpu;

/// <summary>Lets the two workers take turns on their GPU, so that the peer's kernels do not delay a measured step.</summary>
internal sealed class Turns(Socket socket) : IDisposable
{
    private readonly byte[] _signal = [1];

    /// <summary>Connects the workers. Both must call it.</summary>
    public static Turns Connect()
    {
        var address = new UnixDomainSocketEndPoint("turns.socket");
        var socket = new Socket(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        if (Trial.Rank != 0)
        {
            Trial.Exchange("listening");
            socket.Connect(address);
            return new(socket);
        }

        using (socket)
        {
            socket.Bind(address);
            socket.Listen();
            Trial.Exchange("listening");
            return new(socket.Accept());
        }
    }

    /// <summary>Waits for this worker's turn. Returns false once the other has closed the connection.</summary>
    public bool TryTake() => socket.Receive(_signal) > 0;

    /// <summary>Gives the other worker its turn, after the GPU has done the work of this one.</summary>
    public void Give()
    {
        if (Trial.IsOnGpu)
            cuda.synchronize();
        socket.Send(_signal);
    }

    public void Dispose() => socket.Dispose();
}
