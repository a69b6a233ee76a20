using System.Diagnostics;
using System.Net;
using System.Net.Sockets;

namespace Dpwa.TestWorker;

/// <summary>
/// Opens many connections to a worker without ever sending a request, and reopens those that are closed.
/// </summary>
internal sealed class Flood(IPEndPoint target, int count, bool drips, TimeSpan renewal)
{
    private static readonly TimeSpan Second = TimeSpan.FromSeconds(1);
    private readonly Socket?[] _sockets = new Socket?[count];
    private int _renewed;

    /// <summary>Prints once a second how many connections are open, and how many have been opened so far.</summary>
    public async Task RunAsync()
    {
        using var timer = new PeriodicTimer(renewal);
        long said = 0;
        do
        {
            // Closed connections may be checked more often, but bytes and lines are sent only once a second.
            bool isUrgent = Stopwatch.GetElapsedTime(said) >= Second;
            var opening = new List<Task>();
            for (int i = 0; i < count; i++)
            {
                if (!Lives(_sockets[i], drip: drips && isUrgent))
                    opening.Add(OpenAsync(i));
            }

            await Task.WhenAll(opening);
            if (!isUrgent)
                continue;
            said = Stopwatch.GetTimestamp();
            LineLogs.Say($"flood {target} open {_sockets.Count(s => s is not null)} opened {_renewed}");
        }
        while (await timer.WaitForNextTickAsync());
    }

    private static bool Lives(Socket? socket, bool drip)
    {
        try
        {
            return socket is not null
                && !(socket.Poll(0, SelectMode.SelectRead) && socket.Available == 0)
                && (!drip || socket.Send("D"u8) == 1);
        }
        catch (SocketException)
        {
            return false;
        }
    }

    private async Task OpenAsync(int i)
    {
        _sockets[i]?.Dispose();
        _sockets[i] = null;
        var socket = new Socket(target.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        try
        {
            using var soon = new CancellationTokenSource(Second);
            await socket.ConnectAsync(target, soon.Token);
            _sockets[i] = socket;
            _renewed++;
        }
        catch (Exception e) when (e is SocketException or OperationCanceledException)
        {
            // The next round tries again.
            socket.Dispose();
        }
    }
}
