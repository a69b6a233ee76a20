using Microsoft.Extensions.Logging;

namespace Dpwa.Monitoring;

/// <summary>A logger without scopes that is also its own factory, for every category.</summary>
internal abstract class SingleLogger : ILogger, ILoggerFactory
{
    public abstract void Log<TState>(
        LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter);

    public virtual bool IsEnabled(LogLevel logLevel) => true;

    public IDisposable? BeginScope<TState>(TState state)
        where TState : notnull => null;

    public ILogger CreateLogger(string categoryName) => this;

    public void AddProvider(ILoggerProvider provider) => throw new NotSupportedException();

    public void Dispose()
    {
    }
}
