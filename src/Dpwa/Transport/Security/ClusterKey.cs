using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;

namespace Dpwa.Transport.Security;

/// <summary>
/// The secret that all workers of a cluster share. Each worker derives the same authority from it and the cluster's
/// name (HKDF-SHA256, RFC 5869), and issues its own certificate. Nothing depends on the time, so the machines' clocks
/// may differ.
/// </summary>
internal sealed class ClusterKey
{
    /// <summary>The shortest key that is accepted: 128 bits.</summary>
    private const int MinBytes = 16;

    /// <summary>The number of distinct byte values below which a key does not count as random.</summary>
    private const int MinDifferent = 8;

    /// <summary>The number of derived values that are tried until one is a valid private key.</summary>
    private const int MaxAttempts = 256;

    private const string Remedy = "create one with 'openssl rand -hex 32'";

    // Anyone with the key can issue certificates, so an expiry date would only lock out machines with a wrong clock.
    private static readonly DateTimeOffset Always = DateTimeOffset.UnixEpoch;
    private static readonly DateTimeOffset Forever = new(9000, 1, 1, 0, 0, 0, TimeSpan.Zero);

    /// <summary>
    /// The order of P-256 (FIPS 186-4, D.1.2.3). A private key is greater than 0 and less than the order.
    /// </summary>
    private static readonly byte[] Order = Convert.FromHexString("FFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551");

    private readonly byte[] _secret;

    private ClusterKey(byte[] secret) => _secret = secret;

    /// <summary>Reads the key from the source in the options.</summary>
    /// <exception cref="DpwaConfigurationException">The key does not exist, can be read by others, or is too
    /// weak.</exception>
    public static ClusterKey Load(DpwaOptions options, ClusterKeySource source)
    {
        if (source.File is { } file)
        {
            string path = options.Locate(file);
            return Parse(path, SecretFile.ReadSecret(path, "the cluster key"));
        }

        string variable = source.Environment!;
        string? text = Environment.GetEnvironmentVariable(variable);
        if (string.IsNullOrWhiteSpace(text))
            throw SecretFile.Wrong(options.Source, $"cluster_key: the environment variable {variable} is not set");
        return Parse(options.Source, text, $"cluster_key in {variable}");
    }

    /// <summary>Parses a key: hexadecimal digits or base64, with at least 128 random bits.</summary>
    public static ClusterKey Parse(string? path, string text, string called = "the cluster key")
    {
        byte[] secret = Decode(text.Trim())
            ?? throw SecretFile.Wrong(path, $"{called} is neither hexadecimal nor base64; {Remedy}");
        if (secret.Length < MinBytes)
            throw SecretFile.Wrong(path, $"{called} has {secret.Length * 8} bits, but needs at least {MinBytes * 8} random bits; {Remedy}");

        // Fewer than 1 in 10^11 random keys of 16 bytes have fewer than 8 different bytes.
        if (secret.Distinct().Count() < MinDifferent)
            throw SecretFile.Wrong(path, $"{called} is not random, because its bytes repeat; {Remedy}");
        return new(secret);
    }

    /// <summary>Creates a worker's certificate, signed by the authority that all workers derive.</summary>
    public WorkerIdentity Mint(string cluster, string name)
    {
        try
        {
            using var authorityKey = ECDsa.Create(new ECParameters { Curve = ECCurve.NamedCurves.nistP256, D = AuthorityKey(cluster) });
            using X509Certificate2 issuer = Certificates.Authority("Dpwa cluster key", authorityKey, Always, Forever);
            using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);

            // Keep only the authority's certificate, without its private key.
            return new(
                name,
                Certificates.Worker(issuer, name, key, Always, Forever),
                X509CertificateLoader.LoadCertificate(issuer.RawDataMemory.Span));
        }
        catch (Exception e) when (e is CryptographicException or PlatformNotSupportedException)
        {
            throw SecretFile.Wrong(path: null, $"encryption needs an ECDSA P-256 key, which this system cannot create: {e.Message}");
        }
    }

    /// <summary>Returns the HMAC-SHA256 of a message.</summary>
    public byte[] Sign(ReadOnlySpan<byte> message) => ManagedHmac.Of(_secret, message);

    /// <summary>Returns the authority's private key: 32 bytes, big-endian.</summary>
    public byte[] AuthorityKey(string cluster) =>
        FirstKey(attempt =>
            HKDF.DeriveKey(
                HashAlgorithmName.SHA256,
                _secret,
                Order.Length,
                salt: Encoding.UTF8.GetBytes("dpwa cluster key, version 1"),
                info: Info(cluster, attempt)));

    /// <summary>Returns the first candidate that is a valid private key.</summary>
    public static byte[] FirstKey(Func<int, byte[]> candidate)
    {
        for (int attempt = 0; attempt < MaxAttempts; attempt++)
        {
            byte[] key = candidate(attempt);
            if (key.AsSpan().ContainsAnyExcept((byte)0) && key.AsSpan().SequenceCompareTo(Order) < 0)
                return key;
        }

        throw new CryptographicException("No private key can be derived.");
    }

    /// <summary>Returns a description without the secret.</summary>
    public override string ToString() => "a cluster key";

    private static byte[] Info(string cluster, int attempt)
    {
        byte[] name = Encoding.UTF8.GetBytes(cluster);
        byte[] info = new byte[name.Length + sizeof(int)];
        BinaryPrimitives.WriteInt32LittleEndian(info, attempt);
        name.CopyTo(info, sizeof(int));
        return info;
    }

    /// <summary>
    /// Decodes the text. If it could be both, it is hexadecimal, so that all workers read the same key.
    /// </summary>
    private static byte[]? Decode(string text)
    {
        if (text.Length % 2 == 0 && text.All(char.IsAsciiHexDigit))
            return Convert.FromHexString(text);
        byte[] bytes = new byte[text.Length];

        // .NET accepts words with spaces as base64, but a sentence does not have 128 random bits.
        return !text.Any(char.IsWhiteSpace) && Convert.TryFromBase64String(text, bytes, out int length) ? bytes[..length] : null;
    }
}
