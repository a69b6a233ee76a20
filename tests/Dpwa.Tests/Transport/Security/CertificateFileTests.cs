using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;
using Dpwa.Transport.Security;

namespace Dpwa.Tests.Transport.Security;

/// <summary>
/// Tests certificates in files: which ones a worker accepts as its own, and the errors for all others.
/// </summary>
public sealed class CertificateFileTests : IDisposable
{
    private static readonly DateTimeOffset Now = DateTimeOffset.UtcNow;

    private readonly TemporaryFolder _folder = new();
    private readonly X509Certificate2 _authority = NewAuthority();

    public CertificateFileTests() => _folder.Write("authority.pem", _authority.ExportCertificatePem());

    public void Dispose()
    {
        _authority.Dispose();
        _folder.Dispose();
    }

    [Theory]
    [InlineData("w1")]
    [InlineData("ein Name, mit = + \\ \" < > # ; und ü")]
    [InlineData("256")]
    public void The_authority_can_issue_a_certificate_for_any_name(string name)
    {
        name = name == "256" ? new string('x', 200) : name;
        Write(name.Length > 100 ? "long" : "name", Issue(_authority, name, Now, Now.AddDays(1)));
        Assert.Equal(name, Load(name, name.Length > 100 ? "long" : "name").Name);
    }

    [Fact]
    public void A_key_that_others_can_read_is_not_used()
    {
        Assert.SkipWhen(OperatingSystem.IsWindows(), "Windows has no such modes.");
        Write("w1", Issue(_authority, "w1", Now, Now.AddDays(1)));
        if (!OperatingSystem.IsWindows())
            File.SetUnixFileMode(_folder["w1.key"], UnixFileMode.UserRead | UnixFileMode.GroupRead);
        Assert.Contains(
            "the private key of w1 cannot be used because other users can access the file", Wrong("w1"), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("another key", "w1.key: this is not a valid PEM file")]
    [InlineData("another worker", "w1.pem: this is the certificate of 'w2', but this worker is 'w1'")]
    [InlineData("another authority", "w1.pem: this certificate was not signed by the authority")]
    [InlineData("expired", "renew it")]
    [InlineData("not yet valid", "check the clock of this machine")]
    public void A_mismatched_certificate_is_rejected_at_startup(string fault, string what)
    {
        using X509Certificate2 other = NewAuthority();
        Write("w1", fault switch
        {
            "another worker" => Issue(_authority, "w2", Now, Now.AddDays(1)),
            "another authority" => Issue(other, "w1", Now, Now.AddDays(1)),
            "expired" => Issue(_authority, "w1", Now.AddDays(-20), Now.AddDays(-10)),
            "not yet valid" => Issue(_authority, "w1", Now.AddDays(10), Now.AddDays(20)),
            _ => Issue(_authority, "w1", Now, Now.AddDays(1)),
        });
        if (fault == "another key")
            _folder.Write("w1.key", Issue(_authority, "w1", Now, Now.AddDays(1)).Key);
        Assert.Contains(what, Wrong("w1"), StringComparison.Ordinal);
    }

    [Fact]
    public void A_certificate_that_is_missing_or_invalid_is_reported()
    {
        Assert.Contains("w1.pem: the file does not exist; it should be the certificate of w1", Wrong("w1"), StringComparison.Ordinal);
        Write("w1", Issue(_authority, "w1", Now, Now.AddDays(1)));
        _folder.Write("authority.pem", "not PEM");
        Assert.Contains("authority.pem: this is not a valid PEM file", Wrong("w1"), StringComparison.Ordinal);
    }

    [Fact]
    public void A_command_uses_the_operators_certificate_or_that_of_a_worker_of_this_machine()
    {
        Assert.Contains(
            "this machine has no certificate and key for the operator or for a worker",
            Assert.Throws<DpwaConfigurationException>(() => WorkerIdentity.LoadOperator(Options("w1"))).Message,
            StringComparison.Ordinal);
        Write("w2", Issue(_authority, "w2", Now, Now.AddDays(1)));
        Assert.Equal("w2", WorkerIdentity.LoadOperator(Options("w1"))!.Name);
        Write("operator", Issue(_authority, "operator", Now, Now.AddDays(1)));
        Assert.Equal("operator", WorkerIdentity.LoadOperator(Options("w1"))!.Name);
        Assert.Equal("operator", WorkerIdentity.LoadOperator(Options("w1") with { Tls = null, ClusterKey = Identities.Source })!.Name);
        Assert.Null(WorkerIdentity.LoadOperator(Options("w1") with { Tls = null, TrustedNetwork = true }));
    }

    /// <summary>Exceptions end up in logs, so they must not contain a key.</summary>
    [Fact]
    public void No_message_leaks_a_key()
    {
        Pem issued = Issue(_authority, "w1", Now, Now.AddDays(1));
        string secret = issued.Key.Split('\n')[1][..20];
        _folder.Write("w1.pem", issued.Key);
        _folder.Write("w1.key", issued.Certificate);
        Assert.DoesNotContain(secret, Wrong("w1"), StringComparison.Ordinal);
    }

    private static X509Certificate2 NewAuthority()
    {
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        return Certificates.Authority("Test authority", key, Now.AddDays(-100), Now.AddDays(100));
    }

    private static Pem Issue(X509Certificate2 authority, string name, DateTimeOffset from, DateTimeOffset until)
    {
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        using X509Certificate2 certificate = Certificates.Worker(authority, name, key, from, until);
        return new(certificate.ExportCertificatePem(), key.ExportPkcs8PrivateKeyPem());
    }

    private void Write(string file, Pem issued)
    {
        _folder.Write($"{file}.pem", issued.Certificate);
        _folder.Write($"{file}.key", issued.Key);
    }

    private DpwaOptions Options(string name) => new()
    {
        Workers = [new WorkerAddress(name, "127.0.0.1", 0), new WorkerAddress("w2", "127.0.0.1", 1)],
        Tls = TlsOptions.Folder("."),
        Source = _folder["dpwa.yaml"],
    };

    private WorkerIdentity Load(string name, string file) =>
        WorkerIdentity.Load(Options(name) with { Tls = new("authority.pem", $"{file}.pem", $"{file}.key") }, name)!;

    private string Wrong(string name) => Assert.Throws<DpwaConfigurationException>(() => new DpwaConnection(name, Options(name))).Message;

    private sealed record Pem(string Certificate, string Key);
}
