using TorchSharp;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Binding;

/// <summary>Reads a few values from a device one step late, so that the device always has a step's work in its queue.</summary>
/// <remarks>The wait for the last step's values also keeps the training thread from running several steps ahead of the device.</remarks>
internal sealed class LateRead : IDisposable
{
    /// <summary>A device that has failed never delivers. After this time, a synchronization reports its error.</summary>
    private static readonly TimeSpan MaxPolling = TimeSpan.FromSeconds(5);

    private Tickets? _tickets;
    private (Tensor Values, Device Source)? _pending;

    /// <summary>Returns a scalar, or NaN for null. If <paramref name="isLate"/> is true, returns that of the last call instead.</summary>
    public double Read(Tensor? scalar, bool isLate)
    {
        double last = Take() is [var value] ? value : double.NaN;
        if (!isLate)
            return scalar?.ToDouble() ?? double.NaN;
        if (scalar is not null)
            Start(scalar);
        return last;
    }

    /// <summary>Queues the copy of some values. Call <see cref="Take"/> before the next one.</summary>
    public void Start(Tensor values)
    {
        using DisposeScope scope = NewDisposeScope();
        Device source = values.device;
        Tensor host = values.detach().to(ScalarType.Float64).to(CPU, copy: true, non_blocking: true);
        if (_tickets?.DeviceType != source.type)
        {
            // A copy from a GPU into memory that is not pinned would wait for the GPU.
            _tickets?.Dispose();
            _tickets = new(source);
        }

        _tickets.Send(_tickets.Sent + 1, source);
        _pending = (host.DetachFromDisposeScope(), source);
    }

    /// <summary>Waits for the values that are on their way. Returns null if there are none.</summary>
    public double[]? Take()
    {
        if (_pending is not var (values, source))
            return null;
        _pending = null;
        using (values)
        {
            if (!SpinWait.SpinUntil(() => _tickets!.Arrived == _tickets.Sent, MaxPolling))
                cuda.synchronize(source);
            return values.data<double>().ToArray();
        }
    }

    public void Dispose()
    {
        _pending?.Values.Dispose();
        _pending = null;
        _tickets?.Dispose();
        _tickets = null;
    }
}
