using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Dpwa.Transport.Security;

namespace Dpwa.Tests.Support;

/// <summary>Identities for tests: members of a cluster, and others that are invalid in one way each.</summary>
internal static class Identities
{
    public const string Key = "00112233445566778899aabbccddeeff0123456789abcdef0123456789abcdef";

    public const string OtherKey = "ffeeddccbbaa99887766554433221100fedcba9876543210fedcba9876543210";

    private const string Variable = "DPWA_TEST_CLUSTER_KEY";

    private static readonly DateTimeOffset Now = DateTimeOffset.UtcNow;
    private static readonly X509Certificate2 Authority = NewAuthority("Dpwa cluster authority");

    /// <summary>The source of the cluster key in the configuration of a member.</summary>
    public static ClusterKeySource Source
    {
        get
        {
            Environment.SetEnvironmentVariable(Variable, Key);
            return new ClusterKeySource(Environment: Variable);
        }
    }

    /// <summary>Returns the identity of a member that has the cluster key.</summary>
    public static WorkerIdentity Of(string name, string cluster = "", string key = Key) =>
        ClusterKey.Parse(path: null, key).Mint(cluster, name);

    /// <summary>Returns the identity of a worker with default settings, whose user has this key.</summary>
    public static WorkerIdentity OfUser(string name, string key = Key) => new(name, UserKey.Load(key, home: "", temporary: ""));

    /// <summary>Returns the identity of a member with a certificate that is valid today.</summary>
    public static WorkerIdentity Member(string name) => Certified(name, Now.AddDays(-1), Now.AddDays(1));

    public static WorkerIdentity Expired(string name) => Certified(name, Now.AddDays(-30), Now.AddDays(-20));

    public static WorkerIdentity NotYetValid(string name) => Certified(name, Now.AddDays(20), Now.AddDays(30));

    /// <summary>
    /// Returns an identity that is signed by another authority of the same name. It trusts the same certificates as the
    /// members.
    /// </summary>
    public static WorkerIdentity OfAnotherAuthority(string name) =>
        new(name, Certificates.Worker(NewAuthority("Dpwa cluster authority"), name, NewKey(), Now.AddDays(-1), Now.AddDays(1)), Authority);

    /// <summary>
    /// Returns a member's certificate, and one for another name that this member has signed. Members must not sign
    /// certificates.
    /// </summary>
    public static (X509Certificate2 Signed, X509Certificate2 Member) SignedByMember(string name)
    {
        ECDsa memberKey = NewKey();
        X509Certificate2 member = Certificates.Worker(Authority, "w9", memberKey, Now.AddDays(-1), Now.AddDays(1));
        ECDsa key = NewKey();
        var request = new CertificateRequest($"CN={name}", key, HashAlgorithmName.SHA256);
        X509Certificate2 signed = request.Create(
            member.SubjectName, X509SignatureGenerator.CreateForECDsa(memberKey), Now.AddDays(-1), Now.AddDays(1), [1, 2, 3]);
        return (signed.CopyWithPrivateKey(key), member);
    }

    /// <summary>Returns an identity whose certificate is for another purpose.</summary>
    public static WorkerIdentity ForAnotherUse(string name)
    {
        ECDsa key = NewKey();
        var request = new CertificateRequest($"CN={name}", key, HashAlgorithmName.SHA256);
        request.CertificateExtensions.Add(new X509EnhancedKeyUsageExtension([new Oid("1.3.6.1.5.5.7.3.3")], critical: true));
        request.CertificateExtensions.Add(
            X509AuthorityKeyIdentifierExtension.CreateFromCertificate(Authority, includeKeyIdentifier: true, includeIssuerAndSerial: false)
        );
        return Signed(name, request, key);
    }

    /// <summary>Returns an identity whose certificate has the given subject.</summary>
    public static WorkerIdentity WithSubject(string name, string subject)
    {
        ECDsa key = NewKey();
        var request = new CertificateRequest(subject, key, HashAlgorithmName.SHA256);
        request.CertificateExtensions.Add(
            X509AuthorityKeyIdentifierExtension.CreateFromCertificate(Authority, includeKeyIdentifier: true, includeIssuerAndSerial: false)
        );
        return Signed(name, request, key);
    }

    /// <summary>Returns an identity whose certificate has these extensions, and an issuer that nobody knows.</summary>
    public static WorkerIdentity Stranger(string name, params X509Extension[] extensions)
    {
        ECDsa key = NewKey();
        var request = new CertificateRequest($"CN={name}", key, HashAlgorithmName.SHA256);
        Array.ForEach(extensions, request.CertificateExtensions.Add);
        X509Certificate2 signed = request.Create(
            new X500DistinguishedName("CN=nobody"), X509SignatureGenerator.CreateForECDsa(NewKey()), Now.AddDays(-1), Now.AddDays(1), [1]);
        return new(name, signed.CopyWithPrivateKey(key), Authority);
    }

    private static WorkerIdentity Certified(string name, DateTimeOffset from, DateTimeOffset until) =>
        new(name, Certificates.Worker(Authority, name, NewKey(), from, until), Authority);

    private static WorkerIdentity Signed(string name, CertificateRequest request, ECDsa key) =>
        new(name, request.Create(Authority, Now.AddDays(-1), Now.AddDays(1), [1, 2, 3]).CopyWithPrivateKey(key), Authority);

    private static X509Certificate2 NewAuthority(string name) =>
        Certificates.Authority(name, NewKey(), Now.AddDays(-1000), Now.AddDays(1000));

    private static ECDsa NewKey() => ECDsa.Create(ECCurve.NamedCurves.nistP256);
}
