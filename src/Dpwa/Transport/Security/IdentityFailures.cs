using Dpwa.Configuration;
using Dpwa.Peers;
using Dpwa.Transport.Wire;

namespace Dpwa.Transport.Security;

/// <summary>
/// Describes authentication failures: those that this side finds, and those that the other side reports.
/// </summary>
internal static class IdentityFailures
{
    private const string SameForAll =
        $"All workers need the same ~/{UserKey.FileName}, the same token, the same 'cluster_key' and 'cluster', or certificates from the "
        + "same authority ('tls')";

    private const string AllOrNone = "Set 'trusted_network' for all workers or for none";

    /// <summary>
    /// Returns the failure for a fault of the other side. The detail is the name in its certificate, or the end of its validity.
    /// </summary>
    public static Failure Detected(string remote, IdentityFault fault, string detail = "") =>
        Of(
            fault,
            fault switch
            {
                IdentityFault.NoCertificate => $"{remote} sent no certificate. {SameForAll}",
                IdentityFault.OtherAuthority => $"{remote} has another key, or a certificate from a different authority. {SameForAll}",
                IdentityFault.Expired =>
                    $"{remote} has an expired certificate ({detail}). Renew it. If it should still be valid, "
                        + "check the clocks of both machines",
                IdentityFault.NotYetValid =>
                    $"{remote} has a certificate that is not valid yet ({detail}). Check the clocks of both machines",
                IdentityFault.OtherName =>
                    $"{remote} has the certificate of '{UntrustedText.Printable(detail)}'. A different worker is listening at that "
                        + "address, or it was given the wrong certificate files",
                IdentityFault.OtherUse =>
                    $"{remote} has a certificate that is not a worker certificate ({detail}). See docs/guides/encryption.md",
                IdentityFault.OtherSender =>
                    $"{remote} has the certificate of '{UntrustedText.Printable(detail)}' but sent a message under a different name",
                IdentityFault.NotEncrypted => $"{remote} has no key, but this worker requires one. {AllOrNone}",
                IdentityFault.Encrypted => $"{remote} uses a key, but this worker has none. {AllOrNone}",
                _ => $"{remote} cannot be authenticated. {SameForAll}",
            });

    /// <summary>Returns the failure for a fault of this side that the other side reports.</summary>
    public static Failure Told(string remote, IdentityFault fault) =>
        Of(
            fault,
            fault switch
            {
                IdentityFault.NoCertificate => $"{remote} rejected the connection because it received no certificate. {SameForAll}",
                IdentityFault.OtherAuthority =>
                    $"{remote} rejected the connection because it has another key, or a different authority. {SameForAll}",
                IdentityFault.Expired =>
                    $"{remote} rejected the local certificate because it has expired. Renew it. If it should "
                        + "still be valid, check the clocks of both machines",
                IdentityFault.NotYetValid =>
                    $"{remote} rejected the local certificate because it is not valid yet. Check the clocks of both machines",
                IdentityFault.OtherName =>
                    $"{remote} rejected the local certificate because it expected a different worker. Compare the addresses in the "
                        + "configurations",
                IdentityFault.OtherUse =>
                    $"{remote} rejected the local certificate because it is not a worker certificate. See docs/guides/encryption.md",
                IdentityFault.OtherSender =>
                    $"{remote} rejected the connection because the sender of a message did not match the certificate",
                IdentityFault.NotEncrypted => $"{remote} requires a key, but the local configuration has none. {AllOrNone}",
                IdentityFault.Encrypted => $"{remote} has no key, but the local configuration requires one. {AllOrNone}",
                _ => $"{remote} rejected the connection for an unknown reason. {SameForAll}",
            });

    /// <summary>Returns the message that tells the other side its fault, in the name of this side if it has one.</summary>
    public static byte[] Message(IdentityFault fault, string? self = null)
    {
        byte[] message = new byte[Envelope.Size];
        new Envelope
        {
            Type = MessageType.Refusal,
            Reason = RefusalReason.NotAuthenticated,
            Fault = fault,
            Sender = self is null ? 0 : NameHash.Of(self),
        }.Write(message);
        return message;
    }

    /// <summary>
    /// Creates the failure. The other side may report any number. All undefined ones count as the same, because each
    /// kind of failure is logged once.
    /// </summary>
    private static Failure Of(IdentityFault fault, string text) =>
        new(FailureKind.NotAuthenticated, text) { Identity = Enum.IsDefined(fault) ? fault : IdentityFault.None };
}
