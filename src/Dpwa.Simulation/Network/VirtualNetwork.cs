using Dpwa.Simulation.Machines;

namespace Dpwa.Simulation.Network;

/// <summary>
/// Calculates when messages arrive, and which are lost. Everything random depends on the seed; which pairs fail in an interval depends on
/// nothing else.
/// </summary>
internal sealed class VirtualNetwork(VirtualNetworkSettings settings, int workers, int seed)
{
    private readonly TimeSpan[] _uplinkFree = new TimeSpan[workers];
    private readonly TimeSpan[] _downlinkFree = new TimeSpan[workers];
    private readonly double[]? _rates = settings.BytesPerSecond is { } speeds ? Rates(speeds, workers, seed) : null;
    private NormalStream _random = new(seed, -1);

    /// <summary>
    /// The maximum number of bytes that arrive at once, so that a long message shows progress. On very slow links, it is
    /// the amount sent in a tenth of a second.
    /// </summary>
    public int MaxPacket { get; } = settings.BytesPerSecond is { } rates
        ? (int)Math.Clamp(0.1 * Rates(rates, workers, seed).Min(), 256, 64 * 1024)
        : int.MaxValue;

    /// <summary>The number of bytes that have been sent from one machine to another.</summary>
    public long BytesBetweenHosts { get; private set; }

    /// <summary>
    /// Returns the maximum number of bytes in flight on a connection. As in TCP, a worker can send as much as the slower link carries in
    /// one round trip and a tenth of a second; then it waits.
    /// </summary>
    public int WindowBetween(int from, int to)
    {
        if (_rates is null)
            return int.MaxValue;
        double seconds = 2 * settings.Latency.Mean + 0.1;
        double slower = Math.Min(_rates[from / settings.WorkersPerHost], _rates[to / settings.WorkersPerHost]);
        return (int)Math.Clamp(slower * seconds, 4 * MaxPacket, int.MaxValue);
    }

    /// <summary>Changes the bandwidth of a machine's link in a network whose links are limited.</summary>
    public void SetRate(int link, double bytesPerSecond) => _rates![link] = bytesPerSecond;

    /// <summary>Draws the time that a message without a body takes.</summary>
    public TimeSpan Latency()
    {
        // Nothing arrives at the instant when it was sent.
        var latency = TimeSpan.FromSeconds(settings.Latency.Draw(ref _random));
        return latency > TimeSpan.Zero ? latency : new TimeSpan(ticks: 1);
    }

    /// <summary>Returns the bandwidth of each link, which depends only on the seed.</summary>
    /// <exception cref="ArgumentOutOfRangeException">A bandwidth is 0.</exception>
    public static double[] Rates(Distribution rates, int links, int seed)
    {
        // The key of the random stream for rates. Other streams do not depend on how many rates are drawn.
        const int use = -5;
        double[] drawn = new double[links];
        for (int link = 0; link < links; link++)
        {
            var random = new NormalStream(seed, use, link);
            drawn[link] = rates.Draw(ref random);
            ArgumentOutOfRangeException.ThrowIfZero(drawn[link], nameof(rates));
        }

        return drawn;
    }

    /// <summary>Returns true if two workers cannot reach each other in the current interval.</summary>
    public bool HasFailed(int a, int b, TimeSpan now) =>
        settings.FailureRate > 0
        && NormalStream.Uniform(seed, now.Ticks / settings.FailureInterval.Ticks, Math.Min(a, b), Math.Max(a, b)) < settings.FailureRate;

    /// <summary>Returns true if a partition separates two workers, so that messages between them are lost.</summary>
    public bool IsSeparated(int a, int b, TimeSpan now)
    {
        foreach (NetworkPartition partition in settings.Partitions)
        {
            if (partition.Separates(a, b, now))
                return true;
        }

        return false;
    }

    /// <summary>
    /// Sends bytes, and records their arrival time in <paramref name="stream"/>. Returns false if they are lost. Zero bytes
    /// mean the end of the stream.
    /// </summary>
    /// <remarks>
    /// Bytes queue behind earlier ones on the sender's link, the receiver's link and the connection, and travel at the
    /// speed of the slower link. Bytes sent at the same instant on one connection travel together.
    /// </remarks>
    public bool Carries(int from, int to, int bytes, ref VirtualStream stream, TimeSpan now)
    {
        Send(from, to, bytes, ref stream, now);
        if (bytes == 0)
            return true;
        if (IsSeparated(from, to, now))
            return false;
        bool isLost = settings.MessageLoss > 0 && _random.NextUniform() < settings.MessageLoss;
        return !isLost;
    }

    private void Send(int from, int to, int bytes, ref VirtualStream stream, TimeSpan now)
    {
        if (stream.LastSent != now || stream.Latency == TimeSpan.Zero)
        {
            stream.LastSent = now;
            stream.Latency = Latency();
        }

        int source = from / settings.WorkersPerHost;
        int target = to / settings.WorkersPerHost;
        if (source == target && settings.WorkersPerHost > 1)
        {
            stream.LastArrival = Later(now + stream.Latency, stream.LastArrival);
            return;
        }

        BytesBetweenHosts += bytes;
        TimeSpan up = Takes(source, bytes);
        TimeSpan down = Takes(target, bytes);
        TimeSpan left = Later(now, _uplinkFree[source]);
        _uplinkFree[source] = left + up;

        // The receiver's link must not sit idle while these bytes are still queued at the sender.
        _downlinkFree[target] = Later(now, _downlinkFree[target]) + down;
        stream.LastArrival = Later(Later(left + Later(up, down), _downlinkFree[target]) + stream.Latency, stream.LastArrival);
    }

    private TimeSpan Takes(int worker, long bytes) => _rates is null ? TimeSpan.Zero : TimeSpan.FromSeconds(bytes / _rates[worker]);

    private static TimeSpan Later(TimeSpan a, TimeSpan b) => a > b ? a : b;
}
