using System.Collections.Concurrent;
using Dpwa.Monitoring;
using Microsoft.Extensions.Logging;

namespace Dpwa.Native;

/// <summary>Buffers log messages until the C caller fetches them.</summary>
internal sealed class CallerLog : SingleLogger
{
    private const int MaxMessages = 1000;

    private readonly ConcurrentQueue<string> _messages = new();

    public static CallerLog Instance { get; } = new();

    public bool IsEmpty => _messages.IsEmpty;

    /// <summary>Returns the next message in the format of <c>dpwa_log</c>, or null.</summary>
    public string? Next() => _messages.TryDequeue(out string? message) ? message : null;

    public override bool IsEnabled(LogLevel logLevel) => logLevel >= LogLevel.Debug;

    public override void Log<TState>(
        LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
    {
        // Python's log levels are ten times those of .NET.
        string text = formatter(state, exception) + (exception is null ? "" : $" ({exception.GetType().Name}: {exception.Message})");
        _messages.Enqueue($"{(int)logLevel * 10} {eventId.Id} {eventId.Name} {text}");
        while (_messages.Count > MaxMessages)
            _messages.TryDequeue(out _);
    }
}
