using System.Diagnostics;

namespace Dpwa.Benchmarks.Visits;

/// <summary>The nanoseconds of a cycle of visits, and its published values, all for each weight.</summary>
internal sealed record Cycle(double Copy, double Visit, double Receive, double Values);

/// <summary>Two workers whose link carries a number of bytes for each weight that is visited.</summary>
internal sealed class Pair(int count, ElementType type, double bytesPerWeight) : IDisposable
{
    public const int StepsPerCycle = 8;

    private readonly Side _first = new(count, type, seed: 1), _second = new(count, type, seed: 2);
    private readonly byte[] _copy = new byte[count * type.Size()];

    public double StepsPerVisit => _first.StepsPerVisit;

    /// <summary>Lets both workers visit each block once.</summary>
    public Cycle Run()
    {
        _first.Streams.Bytes = _second.Streams.Bytes = bytesPerWeight * count / StepsPerCycle;
        _first.Train();
        _second.Train();
        double visit = 0, receive = 0, values = 0;
        for (int step = 0; step < StepsPerCycle; step++)
        {
            visit += Time(_first.Step) + Time(_second.Step);
            values += _first.CountSentValues() + _second.CountSentValues();
            receive += Time(() => _first.Receive(_second)) + Time(() => _second.Receive(_first));
        }

        return new(Time(() => _first.Weights.CopyTo(_copy, 0)), visit / 2, receive / 2, values / 2 / count);
    }

    public void Dispose()
    {
        _first.Dispose();
        _second.Dispose();
    }

    private double Time(Action action)
    {
        long began = Stopwatch.GetTimestamp();
        action();
        return Stopwatch.GetElapsedTime(began).TotalNanoseconds / count;
    }
}
