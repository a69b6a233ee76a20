using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace Dpwa.Monitoring;

/// <summary>Writes to the standard error stream, for important warnings of programs without a log.</summary>
internal sealed class StandardError : SingleLogger
{
    public static ILogger Instance { get; } = new StandardError();

    /// <summary>Returns the log of the options, or the standard error stream if they have none.</summary>
    public static ILogger Or(DpwaOptions options) =>
        options.LoggerFactory is NullLoggerFactory ? Instance : options.LoggerFactory.CreateLogger("Dpwa");

    public override void Log<TState>(
        LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter) =>
        Console.Error.WriteLine($"dpwa: {formatter(state, exception)}");
}
