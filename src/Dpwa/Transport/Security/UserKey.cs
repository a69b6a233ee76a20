using System.Runtime.InteropServices;
using Dpwa.Storage;

namespace Dpwa.Transport.Security;

/// <summary>The user's own key, which protects each run without a token, a <c>cluster_key</c> or <c>tls</c>.</summary>
/// <remarks>
/// Like Erlang's cookie, it is a file in the home folder that is created at first use. Its path depends on no other variable, because
/// a batch job, an ssh command and a login shell must find the same key.
/// </remarks>
internal sealed class UserKey
{
    /// <summary>The environment variable that replaces the file, for containers.</summary>
    public const string Variable = "DPWA_CLUSTER_KEY";

    /// <summary>The name of the file in the home folder.</summary>
    public const string FileName = ".dpwa.key";

    private const string OrToken = "or connect the machines with a token ('dpwa token --help')";

    /// <summary>The libraries that .NET looks for on Linux.</summary>
    private static readonly string[] OpenSsl = ["libssl.so.3", "libssl.so.1.1", "libssl.so.4"];

    private readonly ClusterKey _key;

    /// <summary>Returns where the key is from, and how to get the same one as a host.</summary>
    private readonly Func<string, string> _remedy;

    private UserKey(ClusterKey key, Func<string, string> remedy)
    {
        _key = key;
        _remedy = remedy;
    }

    /// <summary>Returns the key of this process's user.</summary>
    /// <exception cref="DpwaConfigurationException">The key is too weak, or other users can read it.</exception>
    public static UserKey Load() => Load(
        Environment.GetEnvironmentVariable(Variable), Environment.GetFolderPath(Environment.SpecialFolder.UserProfile), Path.GetTempPath());

    /// <summary>Returns the key from the first place that has one or can keep one.</summary>
    /// <param name="variable">The value of <see cref="Variable"/>.</param>
    /// <param name="home">The home folder; empty if there is none.</param>
    /// <param name="temporary">The folder for temporary files, in which at least the processes of one machine can share a key.</param>
    public static UserKey Load(string? variable, string home, string temporary)
    {
        if (!string.IsNullOrWhiteSpace(variable))
        {
            return new(
                ClusterKey.Parse(path: null, variable, $"the key in {Variable}"),
                _ => $"The local key is in {Variable}. Give that the same value on all machines, {OrToken}");
        }

        string path = Path.Combine(home, FileName);
        if (home is not "" && TryReadOrCreate(path) is { } inHome)
        {
            return new(inHome, host =>
                $"If that run is yours, copy its key with 'scp -p {host}:{FileName} {path}', {OrToken}. "
                + $"Containers without a common home need the same {Variable}");
        }

        ClusterKey? ofMachine = TryReadOrCreate(Path.Combine(temporary, $"dpwa-{Environment.UserName}.key"));
        return new(ofMachine ?? ClusterKey.Parse(path: null, NewSecret()), _ =>
            $"The local key is temporary, because the home folder cannot keep one. Give all workers the same {Variable}, such as the "
            + $"output of 'openssl rand -hex 32', {OrToken}");
    }

    /// <summary>Returns the failure for a worker that has answered with another key.</summary>
    public Failure Mismatch(WorkerAddress peer)
    {
        string host = peer.Host.Contains(':') ? $"[{peer.Host}]" : peer.Host;
        return new(FailureKind.NotAuthenticated, $"{peer} has another key. {_remedy(host)}. If it is another user's run, use other ports")
        {
            Identity = IdentityFault.OtherAuthority,
        };
    }

    /// <inheritdoc cref="ClusterKey.Sign"/>
    public byte[] Sign(ReadOnlySpan<byte> message) => _key.Sign(message);

    /// <summary>Creates a worker's certificate. It is valid in all clusters, so that a wrong name does not look like a wrong key.</summary>
    /// <exception cref="DpwaConfigurationException">This system cannot encrypt.</exception>
    public WorkerIdentity Mint(string name)
    {
        // Without OpenSSL, .NET would end the process, and any client could cause that.
        if (OperatingSystem.IsLinux() && !OpenSsl.Any(library => NativeLibrary.TryLoad(library, out _)))
            throw SecretFile.Wrong(path: null, "encryption needs OpenSSL, which is not installed");
        return _key.Mint(cluster: "", name);
    }

    /// <summary>Returns a description without the secret.</summary>
    public override string ToString() => "the user's key";

    private static ClusterKey? TryReadOrCreate(string path)
    {
        if (!File.Exists(path))
            BestEffort.Run(() => PrivateFile.CreateOnce(path, NewSecret() + "\n"));
        if (!File.Exists(path) || PrivateFile.MayBePlanted(path))
            return null;
        return ClusterKey.Parse(path, SecretFile.ReadSecret(path, "your key"), "your key");
    }

    /// <summary>A new Guid has 122 bits from the system's secure generator. RandomNumberGenerator would need OpenSSL.</summary>
    private static string NewSecret() => $"{Guid.NewGuid():N}{Guid.NewGuid():N}";
}
