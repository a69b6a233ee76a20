using System.Collections.Concurrent;
using System.Globalization;
using Dpwa.Cli.Output;
using Dpwa.Monitoring;
using Microsoft.Extensions.Logging;

namespace Dpwa.Cli.Relaying;

/// <summary>Prints the lines of a relay with their time. Output that fails or blocks loses lines, and never holds up the relay.</summary>
/// <remarks>A thread of its own writes the lines. When the output works again, it first says how many were lost.</remarks>
internal sealed class RelayLog : IDisposable
{
    private const int MaxQueuedLines = 1000;

    /// <summary>The time for which a relay that has stopped waits for its output.</summary>
    private static readonly TimeSpan TimeToDrain = TimeSpan.FromSeconds(5);

    private readonly BlockingCollection<string> _lines = new(MaxQueuedLines);
    private readonly TextWriter _output;
    private readonly Thread _writer;
    private long _lostLines;

    public RelayLog(TextWriter output)
    {
        _output = output;
        _writer = new Thread(WriteLines) { IsBackground = true, Name = "log" };
        _writer.Start();
    }

    /// <summary>Queues a line, with the name of its run if that has one. Any thread may call it.</summary>
    public void Say(string text, string run = "")
    {
        string line = WithTime(run is "" ? text : $"{run}: {text}");
        try
        {
            if (!_lines.TryAdd(line)) Interlocked.Increment(ref _lostLines);
        }
        catch (InvalidOperationException)
        {
            // The relay has stopped, and a connection has ended afterwards.
        }
    }

    /// <summary>Returns the logger for the messages of a run.</summary>
    public ILoggerFactory For(string run) => new RunLogger(this, run);

    /// <summary>Writes the lines that are left.</summary>
    public void Dispose()
    {
        _lines.CompleteAdding();
        _writer.Join(TimeToDrain);
    }

    private static string WithTime(string text)
    {
        string time = TimeProvider.System.GetLocalNow().ToString("yyyy-MM-dd HH:mm:ss", CultureInfo.InvariantCulture);
        return $"{Ansi.OnOutput.Colour(time, Ansi.Dim)}  {text}";
    }

    private void WriteLines()
    {
        foreach (string line in _lines.GetConsumingEnumerable())
        {
            long lost = Interlocked.Read(ref _lostLines);
            if (lost > 0 && TryWrite(WithTime($"The output has failed or was too slow. Lines lost: {lost}.")))
                Interlocked.Add(ref _lostLines, -lost);
            if (!TryWrite(line)) Interlocked.Increment(ref _lostLines);
        }
    }

    private bool TryWrite(string line)
    {
        try
        {
            _output.WriteLine(line);
            return true;
        }
        catch (Exception)
        {
            // A full disk, a file size limit and a closed descriptor each have their own type of exception.
            return false;
        }
    }

    private sealed class RunLogger(RelayLog log, string run) : SingleLogger
    {
        public override void Log<TState>(
            LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
        {
            // RelayReport tells who has left.
            if (eventId.Name is nameof(LogMessages.PeerLeft)) return;
            string text = $"{formatter(state, exception)}{exception}";
            log.Say(logLevel >= LogLevel.Error ? Ansi.OnOutput.Colour(text, Ansi.Red) : text, run);
        }
    }
}
