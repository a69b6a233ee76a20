using System.Collections.Concurrent;
using System.Runtime.InteropServices;
using Microsoft.Extensions.Logging;

namespace Dpwa.Native;

/// <summary>Buffers log messages until the C caller fetches them.</summary>
internal sealed class CallerLog : ILoggerFactory, ILogger
{
    private const int MaxMessages = 1000;

    private readonly ConcurrentQueue<(int Level, EventId Event, string Text)> _messages = new();
    private readonly ConcurrentDictionary<string, nint> _names = new();

    public static CallerLog Instance { get; } = new();

    public bool IsEmpty => _messages.IsEmpty;

    public bool TryNext(out (int Level, EventId Event, string Text) message) => _messages.TryDequeue(out message);

    /// <summary>Returns the name of an event as a C string. There are few names, so they are never freed.</summary>
    public nint NameOf(EventId eventId) => _names.GetOrAdd(eventId.Name ?? "", Marshal.StringToCoTaskMemUTF8);

    public ILogger CreateLogger(string categoryName) => this;

    public void AddProvider(ILoggerProvider provider) => throw new NotSupportedException();

    public bool IsEnabled(LogLevel logLevel) => logLevel >= LogLevel.Information;

    public IDisposable? BeginScope<TState>(TState state)
        where TState : notnull => null;

    public void Log<TState>(
        LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
    {
        // Python's log levels are ten times those of .NET.
        string text = formatter(state, exception) + (exception is null ? "" : $" ({exception.GetType().Name}: {exception.Message})");
        _messages.Enqueue(((int)logLevel * 10, eventId, Texts.ForCallers(text)));
        while (_messages.Count > MaxMessages)
            _messages.TryDequeue(out _);
    }

    public void Dispose()
    {
    }
}
