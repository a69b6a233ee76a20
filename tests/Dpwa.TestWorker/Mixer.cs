using System.Diagnostics.Metrics;
using System.Globalization;
using System.Runtime.InteropServices;

namespace Dpwa.TestWorker;

/// <summary>
/// A worker whose parameters reveal errors in averaging. Parameter k is v · (1 + k mod 8). Each step pulls v toward the
/// number in the worker's name, so v differs between workers and between steps, and is always a convex combination of
/// those numbers. If parameters were averaged only in part, torn or shifted, they disagree about v. Each step prints
/// the lowest and the highest v.
/// </summary>
internal sealed class Mixer : IParameterSet
{
    private const float Rate = 0.1f;
    private readonly string _name;
    private readonly float[] _x;
    private readonly float _target;
    private long _skipped;

    /// <param name="name">Letters, followed by a number.</param>
    /// <param name="length">The number of parameters.</param>
    public Mixer(string name, int length)
    {
        _name = name;
        Layout = ParameterLayout.Flat(length);
        _target = float.Parse(name.AsSpan().TrimStart("abcdefghijklmnopqrstuvwxyz"), CultureInfo.InvariantCulture);
        _x = new float[length];
        for (int k = 0; k < length; k++)
            _x[k] = _target * Scale(k);
    }

    public ParameterLayout Layout { get; }

    public Span<byte> Segment(int index) => MemoryMarshal.AsBytes(_x.AsSpan());

    /// <summary>Trains until it is told to stop.</summary>
    /// <param name="options">The options of the worker.</param>
    /// <param name="steps">The number of steps after which it ends by itself.</param>
    /// <param name="pause">The idle time in each step.</param>
    public async Task RunAsync(DpwaOptions options, int steps, TimeSpan pause)
    {
        using var logs = new LineLogs();
        using MeterListener meters = CountSkipped();

        // With sparse gossip, the parameters of a healthy model would disagree too.
        options = options with { LoggerFactory = logs, Method = options.Method == "auto" ? "ad-psgd" : options.Method };
        await using var worker = new DpwaConnection(_name, options, this);
        for (int step = 1; step <= steps && !StopSignal.Token.IsCancellationRequested; step++)
        {
            worker.UpdateSend(1);
            Train();
            if (pause > TimeSpan.Zero)
                await Task.Delay(pause, StopSignal.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            UpdateResult result = worker.UpdateWait(1);
            (float lowest, float highest) = ProbeResult();
            Say(step, result, worker, lowest, highest);
        }
    }

    private void Say(int step, in UpdateResult result, DpwaConnection worker, float lowest, float highest) =>
        LineLogs.Say(
            string.Create(
                CultureInfo.InvariantCulture,
                $"step {step} {result.Outcome} {result.Peer ?? "-"} clock {worker.Clock:0.###} skipped {_skipped} held "
                    + $"{result.Waited.TotalMilliseconds:0} from {lowest:R} to {highest:R}{LineLogs.Away(worker)}"
            ));

    /// <summary>Counts the steps that could not publish, because readers held leases on all snapshots.</summary>
    private MeterListener CountSkipped()
    {
        var listener = new MeterListener
        {
            InstrumentPublished = static (instrument, listener) =>
            {
                if (instrument is { Meter.Name: "Dpwa", Name: "dpwa.publish.skipped" })
                    listener.EnableMeasurementEvents(instrument);
            },
        };
        listener.SetMeasurementEventCallback<long>((_, count, _, _) => _skipped += count);
        listener.Start();
        return listener;
    }

    private static float Scale(int k) => 1 + k % 8;

    private void Train()
    {
        for (int k = 0; k < _x.Length; k++)
            _x[k] += Rate * (_target * Scale(k) - _x[k]);
    }

    private (float Lowest, float Highest) ProbeResult()
    {
        (float lowest, float highest) = (float.PositiveInfinity, float.NegativeInfinity);
        for (int k = 0; k < _x.Length; k++)
        {
            float v = _x[k] / Scale(k);
            lowest = Math.Min(lowest, v);
            highest = Math.Max(highest, v);
        }

        return (lowest, highest);
    }
}
