using System.Diagnostics.Metrics;
using Dpwa.Monitoring;

namespace Dpwa.Tests.Support;

/// <summary>Counts the clients that all endpoints of the process reject, so its test must not run in parallel with others.</summary>
internal sealed class RejectedClients : IDisposable
{
    private readonly MeterListener _listener = new();
    private long _count;

    public RejectedClients()
    {
        _listener.SetMeasurementEventCallback<long>((_, value, _, _) => Interlocked.Add(ref _count, value));
        DpwaMeter.ReportRejectionsTo(_listener);
    }

    public long Count => Interlocked.Read(ref _count);

    public void Dispose() => _listener.Dispose();
}
