
namespace Dpwa.TestWorker;

/// <summary>
/// A worker that stops forever in the middle of averaging, while it holds a lease on its peer's snapshot.
/// </summary>
internal sealed class Holder(int length) : IParameterSet
{
    private readonly byte[] _values = new byte[length * sizeof(float)];
    private bool _isAveraging;

    public ParameterLayout Layout { get; } = ParameterLayout.Flat(length);

    /// <summary>
    /// Requests the parameters of the worker at a port of this machine until they arrive, and holds them.
    /// </summary>
    public static void Run(int port, int length)
    {
        var options = new DpwaOptions
        {
            Method = "dpwa",
            Nodes = [new DpwaNode("w2", "127.0.0.1", 0), new DpwaNode("w1", "127.0.0.1", port)],
            Transport = TransportChoice.SharedMemory,
            Timeout = TimeSpan.FromMinutes(1),
            Bootstrap = BootstrapSource.None,
        };
        var holder = new Holder(length);
        using var node = new DpwaConnection("w2", options, holder);
        while (true)
        {
            holder._isAveraging = false;
            node.UpdateSend(1);
            holder._isAveraging = true;
            UpdateResult result = node.UpdateWait(1);
            if (result.Reason is { } reason)
                LineLogs.Say(reason);
        }
    }

    public Span<byte> Segment(int index)
    {
        if (_isAveraging)
        {
            LineLogs.Say("holding");
            Thread.Sleep(Timeout.Infinite);
        }

        return _values;
    }
}
