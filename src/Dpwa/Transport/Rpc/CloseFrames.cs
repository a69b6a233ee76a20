using Dpwa.Configuration;
using Dpwa.Monitoring;
using Dpwa.Transport.Wire;

namespace Dpwa.Transport.Rpc;

/// <summary>Sends a <see cref="CloseFrame"/>, and describes one that has arrived. Either ends the connection with a failure.</summary>
internal static class CloseFrames
{
    /// <summary>The version of the package, without the commit.</summary>
    private static readonly string Release = DpwaMeter.Version.Split('+')[0];

    /// <summary>Tells a client why a relay does not serve it. Returns the exception that ends the connection.</summary>
    /// <param name="client">The connection.</param>
    /// <param name="reason">The reason.</param>
    /// <param name="why">The reason as a short clause. A client of an earlier version shows it if it does not know the reason.</param>
    public static TransportException Send(IDuplex client, CloseReason reason, string why)
    {
        client.Post(new CloseFrame(reason, MayRetry: reason == CloseReason.Loading, why).Encode());
        return new TransportException(new Failure(FailureKind.Refused, why) { CloseReason = reason });
    }

    /// <summary>Answers a message of another protocol version. Returns the exception that ends the connection.</summary>
    public static TransportException SendOtherVersion(IDuplex peer, byte version)
    {
        peer.Post(new CloseFrame(CloseReason.OtherVersion, MayRetry: false, Release).Encode());
        return new TransportException(OtherVersion($"{peer.Remote} uses protocol version {version}"));
    }

    /// <summary>Returns the failure for a frame that the other side has sent.</summary>
    public static Failure Describe(in CloseFrame frame, string remote)
    {
        string detail = UntrustedText.Printable(frame.Detail);
        if (frame.Reason == CloseReason.OtherVersion)
            return OtherVersion($"{remote} uses protocol version {frame.Version} (Dpwa {detail})");

        FailureKind kind = frame.MayRetry ? FailureKind.Busy : FailureKind.Refused;
        return new Failure(kind, $"{remote} reports that {detail}") { CloseReason = frame.Reason };
    }

    private static Failure OtherVersion(string theirs) =>
        new(FailureKind.Protocol, $"{theirs}, but this machine uses version {Envelope.CurrentVersion} (Dpwa {Release})")
        {
            CloseReason = CloseReason.OtherVersion,
        };
}
