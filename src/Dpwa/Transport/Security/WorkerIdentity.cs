using System.Diagnostics.CodeAnalysis;
using System.Net.Security;
using System.Security.Authentication;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Dpwa.Configuration;

namespace Dpwa.Transport.Security;

/// <summary>
/// The identity of a process: its name in a certificate of the cluster's authority, and the private key.
/// </summary>
internal sealed class WorkerIdentity
{
    private readonly Lazy<WorkerIdentity>? _minted;

    /// <summary>Creates an identity without a certificate yet. Connections within a machine need none; see <see cref="ForTls"/>.</summary>
    internal WorkerIdentity(string name, UserKey key)
    {
        Name = name;
        UserKey = key;
        _minted = new(() => key.Mint(name));
    }

    internal WorkerIdentity(string name, X509Certificate2 certificate, X509Certificate2 authority)
    {
        Name = name;
        Authority = authority;

        // Windows does not accept a key that exists only in memory. On macOS, .NET has already put it into a keychain.
        X509Certificate2 usable = OperatingSystem.IsWindows()
            ? X509CertificateLoader.LoadPkcs12(certificate.Export(X509ContentType.Pfx), password: null)
            : certificate;
        Certificate = SslStreamCertificateContext.Create(usable, additionalCertificates: null, offline: true);
    }

    /// <summary>The name.</summary>
    public string Name { get; }

    /// <summary>The user's key if the identity comes from it; otherwise, null.</summary>
    public UserKey? UserKey { get; }

    /// <summary>The time until which peers accept the identity: certificate and authority are valid.</summary>
    public DateTimeOffset ValidUntil
    {
        get
        {
            DateTime own = Certificates.Until(Certificate.TargetCertificate);
            DateTime authority = Certificates.Until(Authority);
            return new(own < authority ? own : authority);
        }
    }

    /// <summary>The certificate with its key, prepared for many connections.</summary>
    internal SslStreamCertificateContext Certificate => field ?? _minted!.Value.Certificate;

    /// <summary>The authority whose certificates are trusted.</summary>
    internal X509Certificate2 Authority => field ?? _minted!.Value.Authority;

    /// <summary>The TLS versions to offer. Requesting TLS 1.3 can fail the handshake on macOS, and before Windows Server 2022.</summary>
    [SuppressMessage("Security", "CA5398", Justification = "The system's default may allow TLS 1.0.")]
    internal SslProtocols Protocols { get; init; } = OperatingSystem.IsLinux() || OperatingSystem.IsWindowsVersionAtLeast(10, 0, 20348)
        ? SslProtocols.Tls12 | SslProtocols.Tls13
        : SslProtocols.Tls12;

    /// <summary>Loads a worker's identity from <c>tls</c>, <c>cluster_key</c> or the user's key. Null on a trusted network.</summary>
    /// <exception cref="DpwaConfigurationException">The options, a certificate or a key are invalid.</exception>
    public static WorkerIdentity? Load(DpwaOptions options, string name)
    {
        if (options is { Tls: null, ClusterKey: null })
            return options.TrustedNetwork ? null : new(name, UserKey.Load());
        options.Validate();
        if (options.ClusterKey is { } key)
            return ClusterKey.Load(options, key).Mint(options.Cluster, name);
        return FromFiles(options, options.Tls!, name, expected: name);
    }

    /// <summary>
    /// Loads the identity of a tool that queries the workers. With <c>tls</c>, it is the operator's certificate, or
    /// that of any worker whose key is on this machine.
    /// </summary>
    /// <exception cref="DpwaConfigurationException">The options, a certificate or a key are invalid, or there is none
    /// on this machine.</exception>
    public static WorkerIdentity? LoadOperator(DpwaOptions options)
    {
        if (options.Tls is not { } tls)
            return Load(options, WorkerAddress.Operator);
        options.Validate();
        foreach (string name in options.Workers.Select(worker => worker.Name).Prepend(WorkerAddress.Operator))
        {
            if (File.Exists(Path(options, tls.Certificate, name)) && File.Exists(Path(options, tls.Key, name)))
                return FromFiles(options, tls, name, expected: null);
        }

        string looked = Path(options, tls.Key, WorkerAddress.Operator);
        throw SecretFile.Wrong(
            options.Source,
            $"tls: this machine has no certificate and key for the operator or for a worker (looked for {looked} first); copy them to "
                + "this machine");
    }

    /// <summary>Returns this identity with a certificate.</summary>
    /// <param name="remote">The other side of the connection that needs it.</param>
    /// <exception cref="TransportException">This system cannot create one.</exception>
    public WorkerIdentity ForTls(string remote)
    {
        try
        {
            return _minted?.Value ?? this;
        }
        catch (DpwaConfigurationException e)
        {
            string text = $"the connection with {remote} must be encrypted, but {e.Errors[0].Message.TrimEnd('.')}. If you trust everyone "
                + "on the network, set 'trusted_network: on' for all workers";
            throw new TransportException(new Failure(FailureKind.NotAuthenticated, text) { Identity = IdentityFault.NoCertificate }, e);
        }
    }

    /// <summary>Creates the certificate now, so that the first peer does not time out while a busy machine loads its libraries.</summary>
    public void Prepare()
    {
        try
        {
            _ = _minted?.Value;
        }
        catch (DpwaConfigurationException)
        {
            // All peers may be on this machine. Otherwise, ForTls reports it.
        }
    }

    /// <summary>Frees an identity that was only checked. Windows keeps its private key in a file until then.</summary>
    public void Discard()
    {
        if (_minted is null)
            Certificate.TargetCertificate.Dispose();
    }

    /// <summary>Returns the name.</summary>
    public override string ToString() => Name;

    private static WorkerIdentity FromFiles(DpwaOptions options, TlsOptions tls, string name, string? expected)
    {
        string authorityPath = Path(options, tls.Authority, name);
        string certificatePath = Path(options, tls.Certificate, name);
        string keyPath = Path(options, tls.Key, name);
        X509Certificate2 authority = Parse(authorityPath, () =>
            X509Certificate2.CreateFromPem(SecretFile.ReadPublic(authorityPath, "the certificate of the cluster's authority")));
        string pem = SecretFile.ReadPublic(certificatePath, $"the certificate of {name}");
        string key = SecretFile.ReadSecret(keyPath, $"the private key of {name}");
        X509Certificate2 certificate = Parse(keyPath, () => X509Certificate2.CreateFromPem(pem, key));
        string called = Certificates.NameOf(certificate)
            ?? throw SecretFile.Wrong(
                certificatePath, "this is not a worker certificate: its subject must be the worker's name (CN) and nothing else");
        if (expected is not null && called != expected)
            throw SecretFile.Wrong(
                certificatePath, $"this is the certificate of '{UntrustedText.Printable(called)}', but this worker is '{expected}'");
        ThrowUnlessSigned(certificate, authority, certificatePath, authorityPath, options.TimeProvider.GetUtcNow());
        return new(called, certificate, authority);
    }

    /// <summary>
    /// Throws if peers would reject the certificate, so that the error appears at once and on the right machine.
    /// </summary>
    private static void ThrowUnlessSigned(
        X509Certificate2 certificate, X509Certificate2 authority, string path, string authorityPath, DateTimeOffset now)
    {
        using var chain = new X509Chain { ChainPolicy = Certificates.Policy(authority, now) };
        if (chain.Build(certificate))
            return;

        X509ChainStatus[] problems = chain.ChainStatus;
        if (problems.Length == 0 || problems.Any(problem => problem.Status != X509ChainStatusFlags.NotTimeValid))
        {
            throw SecretFile.Wrong(
                path, $"this certificate was not signed by the authority {authorityPath}; all workers need certificates from the same one");
        }

        bool hasExpired = now.UtcDateTime > Certificates.Until(certificate) || now.UtcDateTime > Certificates.Until(authority);
        string remedy = hasExpired ? "renew it" : "check the clock of this machine";
        throw SecretFile.Wrong(
            path,
            $"this certificate is valid from {Certificates.From(certificate):u} to {Certificates.Until(certificate):u}, its "
                + $"authority until {Certificates.Until(authority):u}, and it is {now:u} now: {remedy}");
    }

    private static X509Certificate2 Parse(string path, Func<X509Certificate2> read)
    {
        try
        {
            return read();
        }
        catch (Exception e) when (e is CryptographicException or ArgumentException)
        {
            throw SecretFile.Wrong(path, $"this is not a valid PEM file: {e.Message}");
        }
    }

    private static string Path(DpwaOptions options, string pattern, string name) =>
        options.Locate(pattern.Replace("{name}", name, StringComparison.Ordinal));
}
