namespace Dpwa;

/// <summary>
/// The base class of the exceptions that Dpwa throws for an invalid configuration, an unusable listening address, a
/// checkpoint error, or a lost route to the other workers. A failure of a peer never causes an exception during training.
/// </summary>
public abstract class DpwaException : Exception
{
    private protected DpwaException(string message, bool isTransient, Exception? inner = null)
        : base(message, inner) => IsTransient = isTransient;

    /// <summary>true if a retry may succeed; otherwise, false.</summary>
    public bool IsTransient { get; }

    /// <summary>Returns the message without a stack trace, because the cause lies outside the code.</summary>
    public override string ToString() => Message;
}

/// <summary>
/// The exception that is thrown when a configuration is invalid. <see cref="Errors"/> lists every error with its
/// position.
/// </summary>
public sealed class DpwaConfigurationException : DpwaException
{
    internal DpwaConfigurationException(IReadOnlyList<ConfigurationError> errors)
        : base(string.Join(Environment.NewLine, errors), isTransient: false) => Errors = errors;

    /// <summary>All errors, in the order of the file.</summary>
    public IReadOnlyList<ConfigurationError> Errors { get; }
}

/// <summary>An error in a configuration.</summary>
/// <param name="File">The file, or null if the configuration does not come from one.</param>
/// <param name="Line">The line, from 1; 0 if unknown.</param>
/// <param name="Column">The column, from 1; 0 if unknown.</param>
/// <param name="Message">A description of the error and how to fix it.</param>
public sealed record ConfigurationError(string? File, int Line, int Column, string Message)
{
    /// <summary>
    /// Returns the error with its position, for example
    /// <c>dpwa.yaml:3:5: unknown key 'fetch_probabilty'; did you mean 'fetch_probability'?</c>
    /// </summary>
    public override string ToString() => (File, Line) switch
    {
        (null, 0) => Message,
        (null, _) => $"line {Line}, column {Column}: {Message}",
        (_, 0) => $"{File}: {Message}",
        _ => $"{File}:{Line}:{Column}: {Message}",
    };
}

/// <summary>
/// The exception that is thrown when a worker cannot listen on its address: it is in use or does not belong to this
/// machine.
/// </summary>
public sealed class DpwaBindException : DpwaException
{
    internal DpwaBindException(string message, Exception? inner = null)
        : base(message, isTransient: true, inner)
    {
    }
}

/// <summary>
/// The exception that is thrown when a checkpoint cannot be saved or loaded: the file is missing, damaged, incomplete
/// or not a checkpoint, or the disk is full. The message names the file.
/// </summary>
/// <remarks>An I/O error, such as a full disk, is transient. A missing or invalid file is not.</remarks>
public sealed class DpwaCheckpointException : DpwaException
{
    internal DpwaCheckpointException(string message, Exception? inner = null, bool isTransient = false)
        : base(message, isTransient, inner)
    {
    }
}

/// <summary>
/// The exception that the final merge throws if this worker has lost its only route to peers that may still be running, such as its
/// relay. Each of them would otherwise save a different model. The message names the checkpoint with this worker's model.
/// </summary>
public sealed class DpwaCutOffException : DpwaException
{
    internal DpwaCutOffException(string message)
        : base(message, isTransient: true)
    {
    }
}

/// <summary>
/// The exception that is thrown when a process gets no rank in the run of a token: the run is unreachable, is full or has ended.
/// A step throws it if another machine has taken over the rank, or <c>dpwa stop --all</c> has stopped the process.
/// The final merge throws it if the run has ended without this worker, so that the program does not go on with an untrained model.
/// </summary>
public sealed class DpwaJoinException : DpwaException
{
    internal DpwaJoinException(string message, bool hasRunEnded = false)
        : base(message, isTransient: !hasRunEnded) => HasRunEnded = hasRunEnded;

    /// <summary>true if the run is complete or was stopped, so that there is nothing to do; otherwise, false.</summary>
    public bool HasRunEnded { get; }

    internal static DpwaJoinException StoppedBy(string user) =>
        new($"{user} has stopped all machines with 'dpwa stop --all'.", hasRunEnded: true);

    internal static DpwaJoinException MissedEnd() => new(
        "The run has ended without this worker, which lacks the final model, and so skips the rest of its program. To run code "
            + "of your own in this case, catch this exception.",
        hasRunEnded: true);
}
