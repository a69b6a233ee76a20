using System.Diagnostics;
using System.Globalization;
using Dpwa.TorchSharp;
using static TorchSharp.torch;

namespace Dpwa.Examples.Cifar10;

/// <summary>
/// Measures each batch, saves models to test later, and pauses exchanges periodically. Without --trace and --alternate,
/// it does nothing but read clocks.
/// </summary>
/// <remarks>The CSV file has one line per batch. <c>seconds</c> is the training time so far, including the creation of
/// batches. <c>started</c> is the start of the batch in Unix seconds. <c>exchanged</c> is 1 if the step averaged with a
/// peer. <c>exchange_ms</c> is the time that the training loop spent in <c>UpdateSend</c> and <c>UpdateWait</c>.
/// <c>cpu_ms</c> covers all threads, including those that serve peers.</remarks>
internal sealed class StepTrace(Settings settings)
{
    private const string Head = "step,samples,seconds,started,exchanged,step_ms,cpu_ms,exchange_ms,test_accuracy";

    private readonly List<(string Line, Tensor[]? Kept)> _steps = [];
    private readonly Stopwatch _training = new();
    private long _begun, _sent;
    private long _samples;
    private double _started;
    private TimeSpan _cpu;
    private bool _exchanges;

    /// <summary>Starts a batch. Returns the adapter, or null if this batch runs without an exchange.</summary>
    public DpwaTorchAdapter? Begin(DpwaTorchAdapter? dpwa)
    {
        _training.Start();
        _started = (DateTime.UtcNow - DateTime.UnixEpoch).TotalSeconds;
        _cpu = Environment.CpuUsage.TotalTime;
        _begun = _sent = Stopwatch.GetTimestamp();

        // Use a clock that all workers of a machine share, so that none of them serves a peer while measuring steps
        // without exchanges.
        _exchanges = dpwa is not null && (settings.Alternate is not int seconds || (long)_started / seconds % 2 == 0);
        return _exchanges ? dpwa : null;
    }

    /// <summary>Records the end of <c>UpdateSend</c>.</summary>
    public void Sent() => _sent = Stopwatch.GetTimestamp();

    /// <summary>Waits until the step has taken as long as --step-time requires.</summary>
    public void FillStepTime()
    {
        TimeSpan rest = settings.StepTime - Stopwatch.GetElapsedTime(_begun);
        if (rest > TimeSpan.Zero)
            Thread.Sleep(rest);
    }

    /// <summary>Ends a batch.</summary>
    public void End(UpdateResult? exchange, int samples, nn.Module net)
    {
        if (settings.TraceDirectory is null)
            return;
        TimeSpan published = Stopwatch.GetElapsedTime(_begun, _sent),
            all = Stopwatch.GetElapsedTime(_begun),
            cpu = Environment.CpuUsage.TotalTime - _cpu;
        _training.Stop();
        _samples += samples;
        bool isAveraged = exchange?.Outcome == UpdateOutcome.Averaged;
        TimeSpan? exchanging = _exchanges ? published + exchange?.Waited : TimeSpan.Zero;
        string line = string.Create(
            CultureInfo.InvariantCulture,
            $"{_steps.Count + 1},{_samples},{_training.Elapsed.TotalSeconds:F4},{_started:F3},{(isAveraged ? 1 : 0)},"
                + $"{all.TotalMilliseconds:F3},{cpu.TotalMilliseconds:F3},{exchanging?.TotalMilliseconds:F3},");

        // Test the models after the training. If a worker stopped to test, its peers would average with a model that
        // does not change.
        _steps.Add((line, (_steps.Count + 1) % settings.TestEvery == 0 ? Copy(net) : null));
        _training.Start();
    }

    /// <summary>Ends an epoch. The time until the next batch does not count as training.</summary>
    public void Pause() => _training.Stop();

    /// <summary>Tests the saved models and writes the file, after the training. The model does not change.</summary>
    public void Finish(nn.Module net, Func<double> test)
    {
        if (settings.TraceDirectory is null)
            return;
        Directory.CreateDirectory(settings.TraceDirectory);
        using var file = new StreamWriter(Path.Combine(settings.TraceDirectory, settings.FileName("csv")));
        file.WriteLine(Head);
        Tensor[] final = Copy(net);
        foreach ((string line, Tensor[]? kept) in _steps)
        {
            if (kept is not null)
                Restore(net, kept);
            file.WriteLine(kept is null ? line : string.Create(CultureInfo.InvariantCulture, $"{line}{test():F4}"));
        }

        Restore(net, final);
        _steps.Clear();
    }

    private static Tensor[] Copy(nn.Module net)
    {
        using IDisposable noGradients = no_grad();
        return [.. net.state_dict().Values.Select(t => t.clone().DetachFromDisposeScope())];
    }

    private static void Restore(nn.Module net, Tensor[] kept)
    {
        using IDisposable noGradients = no_grad();
        foreach ((Tensor tensor, Tensor copy) in net.state_dict().Values.Zip(kept))
        {
            tensor.copy_(copy);
            copy.Dispose();
        }
    }
}
