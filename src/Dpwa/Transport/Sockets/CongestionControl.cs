using System.Net.Sockets;
using System.Runtime.InteropServices;

namespace Dpwa.Transport.Sockets;

/// <summary>Chooses the congestion control of a TCP connection, and reads its statistics. Only Linux offers both.</summary>
internal static class CongestionControl
{
    // IPPROTO_TCP, TCP_INFO and TCP_CONGESTION.
    private const int TcpProtocol = 6;
    private const int TcpInfo = 11;
    private const int TcpCongestion = 13;

    // The positions of u32 fields in struct tcp_info: tcpi_rtt, tcpi_total_retrans, tcpi_min_rtt and tcpi_data_segs_out.
    private const int RoundTripField = 17;
    private const int RetransmissionsField = 25;
    private const int ShortestRoundTripField = 37;
    private const int SegmentsField = 39;

    /// <summary>The ratio to the shortest round trip above which a router's queue is filling, which explains any loss.</summary>
    /// <remarks>The jitter of a mobile line alone reaches 1.5.</remarks>
    private const double MaxQueueing = 2;

    /// <summary>From this share of lost packets on, the usual congestion control leaves most of a long link idle.</summary>
    private const double HarmfulLoss = 0.0005;

    /// <summary>Asks for BBR between machines, and for Reno within one. If that is not allowed, the system's default stays.</summary>
    /// <remarks>
    /// The usual default, CUBIC, takes each lost packet for congestion, and leaves most of a long and lossy line idle. BBR instead
    /// limits the speed to what it has measured. Within a host, that is only how busy the cores are, and its timers cost a fifth of the
    /// throughput.
    /// </remarks>
    public static void Choose(Socket socket, bool isWithinHost)
    {
        if (!OperatingSystem.IsLinux())
            return;
        try
        {
            socket.SetRawSocketOption(TcpProtocol, TcpCongestion, isWithinHost ? "reno"u8 : "bbr"u8);
        }
        catch (SocketException)
        {
            // Many systems let only root choose BBR.
        }
    }

    /// <inheritdoc cref="Rpc.IDuplex.IsLossy"/>
    public static bool IsLossy(Socket socket)
    {
        if (!OperatingSystem.IsLinux())
            return false;
        Span<uint> info = stackalloc uint[SegmentsField + 1];
        info.Clear();
        try
        {
            socket.GetRawSocketOption(TcpProtocol, TcpInfo, MemoryMarshal.AsBytes(info));
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            return false;
        }

        bool isPathFull = info[RoundTripField] > MaxQueueing * info[ShortestRoundTripField];
        return !isPathFull && info[RetransmissionsField] > HarmfulLoss * info[SegmentsField];
    }
}
