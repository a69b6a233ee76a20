using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace Dpwa.Transport.Security;

/// <summary>
/// Creates and reads the certificates of a cluster: ECDSA with P-256, an authority that only signs workers, and the
/// worker's name as the common name of the subject.
/// </summary>
internal static class Certificates
{
    private const string CommonName = "2.5.4.3";
    private static readonly Oid ServerUse = new("1.3.6.1.5.5.7.3.1");
    private static readonly Oid ClientUse = new("1.3.6.1.5.5.7.3.2");

    /// <summary>Creates a self-signed certificate that can sign workers.</summary>
    public static X509Certificate2 Authority(string subject, ECDsa key, DateTimeOffset from, DateTimeOffset until)
    {
        CertificateRequest request = Request(subject, key);
        request.CertificateExtensions.Add(
            new X509BasicConstraintsExtension(
                certificateAuthority: true, hasPathLengthConstraint: true, pathLengthConstraint: 0, critical: true));
        request.CertificateExtensions.Add(new X509KeyUsageExtension(X509KeyUsageFlags.KeyCertSign, critical: true));
        request.CertificateExtensions.Add(new X509SubjectKeyIdentifierExtension(request.PublicKey, critical: false));
        return request.CreateSelfSigned(from, until);
    }

    /// <summary>
    /// Creates a worker's certificate with its key. It is valid for both sides of a connection and cannot sign others.
    /// </summary>
    public static X509Certificate2 Worker(X509Certificate2 authority, string name, ECDsa key, DateTimeOffset from, DateTimeOffset until)
    {
        CertificateRequest request = Request(name, key);
        request.CertificateExtensions.Add(
            new X509BasicConstraintsExtension(
                certificateAuthority: false, hasPathLengthConstraint: false, pathLengthConstraint: 0, critical: true));
        request.CertificateExtensions.Add(new X509KeyUsageExtension(X509KeyUsageFlags.DigitalSignature, critical: true));
        request.CertificateExtensions.Add(new X509EnhancedKeyUsageExtension([ServerUse, ClientUse], critical: true));
        request.CertificateExtensions.Add(
            X509AuthorityKeyIdentifierExtension.CreateFromCertificate(authority, includeKeyIdentifier: true, includeIssuerAndSerial: false)
        );
        Span<byte> serial = stackalloc byte[16];
        RandomNumberGenerator.Fill(serial);
        using X509Certificate2 signed = request.Create(authority, from, until, serial);
        return signed.CopyWithPrivateKey(key);
    }

    /// <summary>Returns the common name of the subject; null if the subject has none, or anything else.</summary>
    public static string? NameOf(X509Certificate2 certificate)
    {
        try
        {
            X500RelativeDistinguishedName[] parts = [.. certificate.SubjectName.EnumerateRelativeDistinguishedNames()];
            return parts is [{ HasMultipleElements: false } only] && only.GetSingleElementType().Value == CommonName
                ? only.GetSingleElementValue()
                : null;
        }
        catch (CryptographicException)
        {
            return null;
        }
    }

    /// <summary>Returns the start of the certificate's validity, in UTC.</summary>
    public static DateTime From(X509Certificate2 certificate) => certificate.NotBefore.ToUniversalTime();

    /// <summary>Returns the end of the certificate's validity, in UTC.</summary>
    public static DateTime Until(X509Certificate2 certificate) => certificate.NotAfter.ToUniversalTime();

    /// <summary>
    /// Returns the policy for verifying certificates: only this authority is trusted, and nothing is downloaded.
    /// </summary>
    public static X509ChainPolicy Policy(X509Certificate2 authority, DateTimeOffset now)
    {
        var policy = new X509ChainPolicy
        {
            TrustMode = X509ChainTrustMode.CustomRootTrust,
            RevocationMode = X509RevocationMode.NoCheck,
            DisableCertificateDownloads = true,
            VerificationTime = now.LocalDateTime,
        };
        policy.CustomTrustStore.Add(authority);
        return policy;
    }

    private static CertificateRequest Request(string name, ECDsa key)
    {
        var subject = new X500DistinguishedNameBuilder();
        subject.AddCommonName(name);
        return new CertificateRequest(subject.Build(), key, HashAlgorithmName.SHA256);
    }
}
