using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace Dpwa.Monitoring;

/// <summary>Writes each message as a <see cref="MessageLine"/> to the standard error stream, for programs without a log.</summary>
internal sealed class StandardError : SingleLogger
{
    /// <summary>The environment variable in which <c>dpwa run</c> tells its workers where it keeps their output.</summary>
    /// <remarks><c>DPWA_REPORTS</c> cannot replace it: a trial has only reports, and a run without a state folder only logs.</remarks>
    public const string LogsVariable = "DPWA_LOGS";

    public static ILogger Instance { get; } = new StandardError();

    /// <summary>The folder in which the launcher keeps this process's output; null without a launcher.</summary>
    public static string? LauncherLogs { get; } = Environment.GetEnvironmentVariable(LogsVariable) is { Length: > 0 } path ? path : null;

    /// <summary>Returns the log of the options, or the standard error stream if they have none.</summary>
    public static ILogger Or(DpwaOptions options) =>
        options.LoggerFactory is NullLoggerFactory ? Instance : options.LoggerFactory.CreateLogger("Dpwa");

    /// <summary>Only a launcher gets debug messages, because it keeps them off the console.</summary>
    public override bool IsEnabled(LogLevel logLevel) => logLevel >= LogLevel.Information || LauncherLogs is not null;

    public override void Log<TState>(
        LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
    {
        foreach (string line in formatter(state, exception).Split('\n'))
            Console.Error.WriteLine(new MessageLine(logLevel, line));
        if (exception is not null)
            Console.Error.WriteLine(exception);
    }
}
