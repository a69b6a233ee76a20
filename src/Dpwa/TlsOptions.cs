namespace Dpwa;

/// <summary>
/// Mutual TLS with certificate files (<c>tls</c>). In a path, <c>{name}</c> is replaced with the worker's name.
/// Relative paths are resolved from the folder of the configuration file.
/// </summary>
/// <param name="Authority">
/// The path of the certificate authority's PEM file. Only peers with a certificate signed by this authority are accepted.
/// </param>
/// <param name="Certificate">The path of the worker's certificate, a PEM file.</param>
/// <param name="Key">The path of the worker's private key, a PEM file that only its owner can access.</param>
public sealed record TlsOptions(string Authority, string Certificate, string Key)
{
    /// <summary>Returns options for a folder with <c>authority.pem</c>, and <c>NAME.pem</c> and <c>NAME.key</c> for a worker.</summary>
    public static TlsOptions Folder(string path) =>
        new(Path.Combine(path, "authority.pem"), Path.Combine(path, "{name}.pem"), Path.Combine(path, "{name}.key"));
}

/// <summary>
/// The location of the secret that all workers share (<c>cluster_key</c>). Set either a file or an environment variable.
/// The secret must have at least 128 random bits, in hexadecimal or base64.
/// </summary>
/// <param name="File">
/// The path of the key file, which only its owner may access, or null. A relative path is resolved from the folder of the
/// configuration file.
/// </param>
/// <param name="Environment">The name of the environment variable that contains the secret, or null.</param>
public sealed record ClusterKeySource(string? File = null, string? Environment = null);
