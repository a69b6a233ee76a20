using System.Net.Security;
using System.Security.Cryptography.X509Certificates;
using Dpwa.Configuration;
using Dpwa.Transport.Security;

namespace Dpwa.Transport.Sockets;

/// <summary>The name in a peer's certificate, or the certificate's fault.</summary>
/// <param name="remote">A description of the peer.</param>
/// <param name="expected">The name that the certificate must have; null for any.</param>
/// <param name="time">The clock for its validity.</param>
internal sealed class PeerCertificate(string remote, string? expected, TimeProvider time)
{
    public string Name { get; private set; } = "";

    /// <summary>The fault that was found. Nothing is valid until it has been checked.</summary>
    public Failure Fault { get; private set; } = IdentityFailures.Detected(remote, IdentityFault.NoCertificate);

    /// <summary>Records the name or the fault. The handshake continues in any case.</summary>
    public bool Check(object sender, X509Certificate? certificate, X509Chain? chain, SslPolicyErrors errors)
    {
        Fault = FaultOf(certificate as X509Certificate2, chain, errors);
        return true;
    }

    private Failure FaultOf(X509Certificate2? certificate, X509Chain? chain, SslPolicyErrors errors)
    {
        if (certificate is null || chain is null)
            return IdentityFailures.Detected(remote, IdentityFault.NoCertificate);
        if (errors.HasFlag(SslPolicyErrors.RemoteCertificateChainErrors))
            return ChainFault(chain);

        // No worker has a longer name, and each connection keeps the name of its peer.
        if (Certificates.NameOf(certificate) is not { Length: > 0 and <= TextRules.MaxBytes } name)
            return IdentityFailures.Detected(remote, IdentityFault.OtherUse, "its subject is not a single name");
        if (expected is not null && name != expected)
            return IdentityFailures.Detected(remote, IdentityFault.OtherName, name);
        Name = name;
        return default;
    }

    /// <summary>
    /// Returns the fault of a certificate chain. The issuer is checked first, because the dates of an untrusted certificate
    /// are irrelevant.
    /// </summary>
    private Failure ChainFault(X509Chain chain)
    {
        X509ChainStatusFlags status = chain.ChainStatus.Aggregate(X509ChainStatusFlags.NoError, (all, one) => all | one.Status);
        const X509ChainStatusFlags wrongUse =
            X509ChainStatusFlags.NotValidForUsage
            | X509ChainStatusFlags.InvalidExtension
            | X509ChainStatusFlags.InvalidBasicConstraints
            | X509ChainStatusFlags.HasNotSupportedCriticalExtension;
        if ((status & ~(wrongUse | X509ChainStatusFlags.NotTimeValid)) != X509ChainStatusFlags.NoError)
            return IdentityFailures.Detected(remote, IdentityFault.OtherAuthority);
        if ((status & wrongUse) != X509ChainStatusFlags.NoError)
            return IdentityFailures.Detected(remote, IdentityFault.OtherUse, $"{status}");
        DateTime now = time.GetUtcNow().UtcDateTime;
        foreach (X509ChainElement element in chain.ChainElements)
        {
            if (now > Certificates.Until(element.Certificate))
                return IdentityFailures.Detected(remote, IdentityFault.Expired, $"{Certificates.Until(element.Certificate):u}");
        }

        return IdentityFailures.Detected(
            remote, IdentityFault.NotYetValid, $"{chain.ChainElements.Max(e => Certificates.From(e.Certificate)):u}");
    }
}
