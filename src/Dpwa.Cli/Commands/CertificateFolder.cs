using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace Dpwa.Cli.Commands;

/// <summary>
/// The folder for <c>tls</c>. It contains the cluster's certificate authority, and a certificate and key for each
/// worker and for the operator, who monitors the workers.
/// </summary>
internal sealed class CertificateFolder(string path, TimeProvider time)
{
    private const string Authority = "authority";
    private const int AuthorityDays = 3650;

    // The clocks of other machines may be behind this one.
    private static readonly TimeSpan Before = TimeSpan.FromDays(1);

    /// <summary>The file of the authority's private key. It signs new certificates, and workers do not need it.</summary>
    public string AuthorityKey => KeyOf(Authority);

    /// <summary>Creates missing files: the authority, and the certificates of the workers and the operator.</summary>
    /// <param name="days">The number of days for which new certificates are valid, limited by the authority's
    /// certificate.</param>
    /// <param name="renew">true to replace existing certificates and keys too. The authority stays, so old certificates
    /// remain valid until they expire.</param>
    /// <returns>All certificates, the authority's first.</returns>
    /// <exception cref="LaunchException">A worker's name is not a valid file name, a key is missing, or a file cannot be
    /// written.</exception>
    /// <exception cref="DpwaConfigurationException">An existing file is invalid.</exception>
    public IReadOnlyList<CertificateReport> Fill(IEnumerable<string> workers, int days, bool renew)
    {
        string[] names = [.. workers, WorkerAddress.Operator];
        string[] errors =
        [
            .. names.Where(IsNoFile).Select(name => $"The worker name '{name}' cannot be used as a file name. "
                + "Rename the worker, or set its files explicitly with 'tls: {authority: …, certificate: …, key: …}'."),
        ];
        if (errors.Length > 0) throw new LaunchException(string.Join(Environment.NewLine, errors));
        DateTimeOffset now = time.GetUtcNow();
        CreateFolder();
        bool isNew = !IsThere(Authority);
        using ClusterAuthority authority = isNew
            ? ClusterAuthority.Create(now - Before, now.AddDays(AuthorityDays))
            : ClusterAuthority.Load(CertificateOf(Authority), AuthorityKey);
        if (isNew) Write(Authority, authority.Export());
        var first = new CertificateReport(Authority, CertificateOf(Authority), AuthorityKey, authority.Until, isNew);
        return [first, .. names.Select(name => Fill(authority, name, now, days, renew))];
    }

    private CertificateReport Fill(ClusterAuthority authority, string name, DateTimeOffset now, int days, bool renew)
    {
        if (!renew && IsThere(name)) return new(name, CertificateOf(name), KeyOf(name), UntilOf(name), IsNew: false);
        IssuedCertificate issued = authority.Issue(name, now - Before, now.AddDays(days));
        Write(name, issued);
        return new(name, CertificateOf(name), KeyOf(name), issued.Until, IsNew: true);
    }

    private void CreateFolder()
    {
        try
        {
            TextFile.CreateSecretFolder(path);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new LaunchException($"Cannot create the directory {path}: {e.Message}", e);
        }
    }

    // Write the key first: a certificate without its key is an error, but a key without its certificate is replaced by
    // the next run.
    private void Write(string name, IssuedCertificate issued)
    {
        TextFile.Write(KeyOf(name), issued.ExportKey(), TextFile.Secret);
        TextFile.Write(CertificateOf(name), issued.Certificate, TextFile.Secret | UnixFileMode.GroupRead | UnixFileMode.OtherRead);
    }

    private bool IsThere(string name)
    {
        if (!File.Exists(CertificateOf(name))) return false;
        if (File.Exists(KeyOf(name))) return true;
        string remedy = name == Authority
            ? "Run this command where the authority's key is stored, or use another directory to create a new authority."
            : "Restore the key, or replace both with --renew.";
        throw new LaunchException($"{CertificateOf(name)} exists, but its key {KeyOf(name)} is missing. {remedy}");
    }

    private DateTimeOffset UntilOf(string name)
    {
        try
        {
            using X509Certificate2 certificate = X509CertificateLoader.LoadCertificateFromFile(CertificateOf(name));
            return new(certificate.NotAfter.ToUniversalTime());
        }
        catch (CryptographicException e)
        {
            throw new LaunchException($"{CertificateOf(name)} is not a valid certificate ({e.Message}). Replace it with --renew.", e);
        }
    }

    private string CertificateOf(string name) => Path.Combine(path, $"{name}.pem");

    private string KeyOf(string name) => Path.Combine(path, $"{name}.key");

    // Some file systems ignore case, and no worker may overwrite the authority's files.
    private static bool IsNoFile(string name) =>
        name.Equals(Authority, StringComparison.OrdinalIgnoreCase) || name.IndexOfAny(['/', '\\', .. Path.GetInvalidFileNameChars()]) >= 0;
}

/// <summary>A certificate in the folder.</summary>
internal sealed record CertificateReport(string Name, string Certificate, string Key, DateTimeOffset Until, bool IsNew);
