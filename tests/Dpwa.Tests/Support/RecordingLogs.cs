using Dpwa.Monitoring;
using Microsoft.Extensions.Logging;

namespace Dpwa.Tests.Support;

/// <summary>Records every log entry.</summary>
internal sealed class RecordingLogs : SingleLogger
{
    private readonly Lock _gate = new();
    private readonly List<LogEntry> _lines = [];
    private readonly List<(string Event, int Count, TaskCompletionSource Done)> _waiting = [];

    public IReadOnlyList<LogEntry> Lines
    {
        get
        {
            lock (_gate)
                return [.. _lines];
        }
    }

    /// <summary>All warnings and errors.</summary>
    public LogEntry[] Warnings => [.. Lines.Where(line => line.IsWarning)];

    /// <summary>Returns the entries of an event that have these values.</summary>
    public LogEntry[] Of(string eventName, params (string Name, object? Value)[] values) =>
        [.. Lines.Where(line => line.Is(eventName, values))];

    /// <summary>Completes once an event has been logged <paramref name="count"/> times.</summary>
    public Task Logged(string eventName, int count = 1)
    {
        var done = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        lock (_gate)
        {
            _waiting.Add((eventName, count, done));
            Tell();
        }

        return done.Task.WaitAsync(TestContext.Current.CancellationToken);
    }

    public override void Log<TState>(
        LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
    {
        ArgumentNullException.ThrowIfNull(formatter);
        var values = new Dictionary<string, object?>((IEnumerable<KeyValuePair<string, object?>>)state!);
        lock (_gate)
        {
            _lines.Add(new(eventId.Name!, logLevel, values, $"{formatter(state, exception)}{exception}"));
            Tell();
        }
    }

    private void Tell()
    {
        foreach ((string eventName, int count, TaskCompletionSource done) in _waiting)
        {
            if (_lines.Count(line => line.Event == eventName) >= count)
                done.TrySetResult();
        }
    }
}
