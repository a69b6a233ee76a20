using System.Diagnostics;

namespace Dpwa.Cli.Run.Workers;

internal static class OutputReader
{
    /// <summary>Reads the output of a worker until it ends or <paramref name="ct"/> is cancelled.</summary>
    /// <remarks>The two functions must return at once, because the worker waits for them.</remarks>
    /// <param name="takeLines">Receives the lines that were read together. Of a progress bar, that is only the last state.</param>
    /// <param name="takeBars">Receives the progress bars whenever they have changed.</param>
    public static async Task ReadAsync(
        TextReader output, Action<IReadOnlyList<string>> takeLines, Action<IReadOnlyList<string>> takeBars, CancellationToken ct)
    {
        char[] buffer = new char[4096];
        var screen = new OutputScreen();
        long began = Stopwatch.GetTimestamp();
        string[] bars = [];
        try
        {
            while (true)
            {
                Task<int> reading = output.ReadAsync(buffer, ct).AsTask();
                while (screen.IsWaiting && await Task.WhenAny(reading, Pause()) != reading)
                    Pass(screen.Write([], Stopwatch.GetElapsedTime(began)));
                int count = await reading;
                if (count == 0) break;
                Pass(screen.Write(buffer.AsSpan(0, count), Stopwatch.GetElapsedTime(began)));
            }
        }
        catch (Exception e) when (e is OperationCanceledException or IOException)
        {
            // The process has ended, and another one keeps its output open.
        }

        Pass(screen.End());

        static Task Pause() => Task.Delay(OutputScreen.SettleTime, CancellationToken.None);

        void Pass(string[] lines)
        {
            string[] now = screen.Bars;
            if (!now.SequenceEqual(bars))
            {
                bars = now;
                takeBars(now);
            }

            if (lines.Length > 0) takeLines(lines);
        }
    }
}
