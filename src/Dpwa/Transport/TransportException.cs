namespace Dpwa.Transport;

/// <summary>The exception that is thrown when a connection ended or could not be opened.</summary>
internal sealed class TransportException(Failure failure, Exception? inner = null) : Exception(failure.Text, inner)
{
    public Failure Failure => failure;
}
