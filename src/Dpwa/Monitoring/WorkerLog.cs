using System.IO.Hashing;
using System.Runtime.InteropServices;
using Microsoft.Extensions.Logging;

namespace Dpwa.Monitoring;

/// <summary>Wraps the user's logger, so that its exceptions cannot end a connection or the training.</summary>
internal sealed class WorkerLog(ILogger logger) : ILogger
{
    /// <summary>Peers choose some subjects, so those beyond this number share one count. That limits the memory and the lines.</summary>
    public const int MaxSubjects = 256;

    private const ulong OtherSubjects = 0;

    /// <summary>For each topic, the counts by the hashes of their subjects.</summary>
    private readonly Dictionary<string, Dictionary<ulong, long>> _counts = [];

    /// <summary>Returns the log of the options. If they have none, messages go to the standard error stream.</summary>
    public static WorkerLog Of(DpwaOptions options) => new(StandardError.Or(options));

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
        ulong key = XxHash3.HashToUInt64(MemoryMarshal.AsBytes(subject.AsSpan()));
        lock (_counts)
        {
            if (!_counts.TryGetValue(topic, out Dictionary<ulong, long>? counts))
                _counts[topic] = counts = [];
            if (counts.Count >= MaxSubjects && !counts.ContainsKey(key))
                key = OtherSubjects;
            return counts[key] = counts.GetValueOrDefault(key) + 1;
        }
    }
}
