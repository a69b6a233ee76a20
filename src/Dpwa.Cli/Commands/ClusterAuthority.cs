using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Dpwa.Transport.Security;

namespace Dpwa.Cli.Commands;

/// <summary>
/// The authority of a cluster. Workers accept every certificate that it has signed. Its private key can sign new ones,
/// so keep it away from the workers, which need only its certificate.
/// </summary>
internal sealed class ClusterAuthority : IDisposable
{
    private readonly X509Certificate2 _certificate;

    private ClusterAuthority(X509Certificate2 certificate) => _certificate = certificate;

    /// <summary>The end of its validity.</summary>
    public DateTimeOffset Until => new(Certificates.Until(_certificate));

    /// <summary>Creates an authority with a new key.</summary>
    /// <param name="from">The start of its validity.</param>
    /// <param name="until">The end of its validity.</param>
    public static ClusterAuthority Create(DateTimeOffset from, DateTimeOffset until)
    {
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        return new(Certificates.Authority("Dpwa cluster authority", key, from, until));
    }

    /// <summary>Loads an authority.</summary>
    /// <param name="certificatePath">The certificate, as PEM.</param>
    /// <param name="keyPath">The private key, as PEM, to which only its owner may have access.</param>
    /// <exception cref="DpwaConfigurationException">A file cannot be read or is invalid.</exception>
    public static ClusterAuthority Load(string certificatePath, string keyPath)
    {
        string certificate = SecretFile.ReadPublic(certificatePath, "the certificate of the cluster's authority");
        string key = SecretFile.ReadSecret(keyPath, "the private key of the cluster's authority");
        try
        {
            return new(X509Certificate2.CreateFromPem(certificate, key));
        }
        catch (Exception e) when (e is CryptographicException or ArgumentException)
        {
            throw SecretFile.Wrong(
                keyPath, $"this key does not belong to the certificate {certificatePath}, or one of them is invalid: {e.Message}");
        }
    }

    /// <summary>Issues a certificate with a new key to a worker.</summary>
    /// <param name="name">The worker's name.</param>
    /// <param name="from">The start of its validity, not earlier than the authority's.</param>
    /// <param name="until">The end of its validity, not later than the authority's.</param>
    public IssuedCertificate Issue(string name, DateTimeOffset from, DateTimeOffset until)
    {
        ArgumentException.ThrowIfNullOrEmpty(name);
        (DateTimeOffset first, DateTimeOffset last) = (new(Certificates.From(_certificate)), Until);
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        using X509Certificate2 certificate = Certificates.Worker(
            _certificate, name, key, from < first ? first : from, until > last ? last : until);
        return new(certificate.ExportCertificatePem(), key.ExportPkcs8PrivateKeyPem(), new(Certificates.Until(certificate)));
    }

    /// <summary>Returns the authority's own certificate and key.</summary>
    public IssuedCertificate Export()
    {
        using ECDsa key = _certificate.GetECDsaPrivateKey()!;
        return new(_certificate.ExportCertificatePem(), key.ExportPkcs8PrivateKeyPem(), Until);
    }

    /// <inheritdoc/>
    public void Dispose() => _certificate.Dispose();
}

/// <summary>A certificate and its private key.</summary>
/// <param name="certificate">The certificate, as PEM.</param>
/// <param name="key">The private key, as PEM.</param>
/// <param name="until">The end of its validity.</param>
internal sealed class IssuedCertificate(string certificate, string key, DateTimeOffset until)
{
    /// <summary>The certificate, as PEM. It is public.</summary>
    public string Certificate => certificate;

    /// <summary>The end of its validity.</summary>
    public DateTimeOffset Until => until;

    /// <summary>
    /// Returns the private key, as PEM. It is not a property, so that loggers and debuggers do not show it.
    /// </summary>
    public string ExportKey() => key;

    /// <summary>Returns a description without secrets.</summary>
    public override string ToString() => $"a certificate until {until:u}";
}
