using Microsoft.Extensions.Logging;

namespace Dpwa.Monitoring;

/// <summary>Wraps the user's logger, so that its exceptions cannot end a connection or the training.</summary>
internal sealed class WorkerLog(ILogger logger, WorkerLog? visible = null) : ILogger
{
    private readonly Dictionary<(string Topic, string Subject), long> _counts = [];

    /// <summary>The log for important messages. If the program has no log, they go to the standard error stream.</summary>
    public WorkerLog Visible => visible ?? this;

    public static WorkerLog Of(DpwaOptions options) => new(options.LoggerFactory.CreateLogger("Dpwa"), new(StandardError.Or(options)));

    /// <summary>Returns this log the first time for a topic and a subject, such as a peer, and null from then on.</summary>
    public WorkerLog? Once(string topic, string subject = "") => Count(topic, subject) == 1 ? this : null;

    /// <summary>Returns this log the 1st, 2nd, 4th, 8th … time for a topic and a subject, and null otherwise.</summary>
    public WorkerLog? Sometimes(string topic, string subject = "") => long.IsPow2(Count(topic, subject)) ? this : null;

    public bool IsEnabled(LogLevel logLevel) => true;

    public IDisposable? BeginScope<TState>(TState state)
        where TState : notnull => null;

    public void Log<TState>(
        LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
    {
        try
        {
            if (logger.IsEnabled(logLevel))
                logger.Log(logLevel, eventId, state, exception, formatter);
        }
        catch (Exception)
        {
            // The logger itself has failed, so this cannot be logged.
        }
    }

    private long Count(string topic, string subject)
    {
        lock (_counts)
            return _counts[(topic, subject)] = _counts.GetValueOrDefault((topic, subject)) + 1;
    }
}
