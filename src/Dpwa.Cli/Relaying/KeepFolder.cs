using Dpwa.Configuration;
using Dpwa.Ranks;
using Dpwa.Relays.Service;
using Dpwa.Storage;
using Dpwa.Transport.Wire;
using Google.Protobuf;

namespace Dpwa.Cli.Relaying;

/// <summary>The folder of <c>dpwa relay --keep</c>, locked for this process. It knows which token may continue its runs.</summary>
/// <remarks>
/// The token is the folder's <i>owner</i>, and is stored without its key. A folder without that file, as from an early version, belongs
/// to the cluster after which its models are named. No run can be named like the files here, because they start with a dot.
/// </remarks>
internal sealed class KeepFolder : IDisposable
{
    private const string LockFile = ".lock";
    private const string OwnerFile = ".relay";

    private readonly string _path;
    private readonly FileStream _lock;

    private KeepFolder(string path, FileStream held)
    {
        _path = path;
        _lock = held;
    }

    private string OwnerPath => Path.Combine(_path, OwnerFile);

    /// <summary>Locks a folder until the result is disposed or this process ends. A missing folder is created.</summary>
    /// <exception cref="LaunchException">A relay uses the folder, it belongs to one run, or it cannot be written.</exception>
    public static KeepFolder Lock(string path, string remedy)
    {
        string? parent = Path.GetDirectoryName(Path.TrimEndingDirectorySeparator(Path.GetFullPath(path)));
        if (parent is not null && File.Exists(Path.Combine(parent, OwnerFile)))
            throw new LaunchException($"'{path}' is the subfolder of a run. Pass the relay's whole folder, '{parent}'.");
        try
        {
            // The file stays empty, so that a relay can start on a full disk.
            Directory.CreateDirectory(path);
            var held = new FileStream(
                Path.Combine(path, LockFile), FileMode.OpenOrCreate, FileAccess.Write, FileShare.None, bufferSize: 0,
                FileOptions.DeleteOnClose);
            return new KeepFolder(path, held);
        }
        catch (IOException e) when (StateStore.IsLocked(e))
        {
            throw new LaunchException($"A relay is running on the folder '{path}'. {remedy}", e);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new LaunchException($"Cannot write to the folder '{path}': {e.Message.TrimEnd('.')}. Choose another one.", e);
        }
    }

    /// <summary>Makes a token the owner, and returns the files of its runs.</summary>
    /// <exception cref="LaunchException">The folder has runs of another token, or this token has been replaced.</exception>
    public RelayFolder Claim(JoinToken token)
    {
        Schema.FolderOwner? owner = ReadOwner();
        string[] clusters = RelayFolder.ClustersIn(_path);
        bool isReplaced = owner?.Cluster == token.Cluster && !owner.KeyHash.Span.SequenceEqual(token.KeyHash);
        if (isReplaced)
        {
            throw new LaunchException($"The folder '{_path}' has runs of another token, which has replaced this one. Start the relay with "
                + $"that token. If you no longer have it, run 'dpwa token --rotate {_path}' again.");
        }

        if (clusters.Length > 0 && !clusters.Contains(token.Cluster))
        {
            throw new LaunchException($"The folder '{_path}' has runs of another token, which this one cannot continue. To continue them "
                + $"with a new key, get a token from 'dpwa token --rotate {_path}'. To start afresh, choose another folder.");
        }

        // A full disk must not keep the relay from serving the models that it has.
        if (!OwnerOf(token).Equals(owner)) BestEffort.Run(() => WriteOwner(token));
        return new RelayFolder(_path, token.Cluster);
    }

    /// <summary>Returns a token with a new key for the runs in the folder. <see cref="WriteOwner"/> puts it into effect.</summary>
    /// <param name="workers">The world size; null for that of the present token.</param>
    /// <param name="addresses">The addresses; empty for those of the present token.</param>
    /// <exception cref="LaunchException">The folder does not say what the present token is.</exception>
    public JoinToken NextToken(int? workers, IReadOnlyList<WorkerAddress> addresses)
    {
        Schema.FolderOwner owner = ReadOwner() ?? new Schema.FolderOwner { Cluster = OnlyCluster() };
        if (addresses.Count == 0) addresses = [.. owner.Addresses.Select(address => HostAndPort.TryParse(address)!.Anyone)];
        workers ??= owner.Workers;
        if (workers == 0 || addresses.Count == 0)
        {
            throw new LaunchException($"The folder '{_path}' does not say which size and addresses its token has. Pass both, as in "
                + $"'dpwa token --rotate {_path} --workers 8 relay.example.com'.");
        }

        return JoinToken.Create(workers.Value, method: null, addresses).ForCluster(owner.Cluster)!;
    }

    /// <summary>Makes a token the only one with which a relay starts on this folder.</summary>
    /// <exception cref="IOException">The file cannot be written.</exception>
    public void WriteOwner(JoinToken token)
    {
        DurableFile.Write(OwnerPath, Protobuf.Encode(OwnerOf(token)));

        // An administrator may rotate the key of a relay that runs as another user. The file has no secret.
        BestEffort.Run(() =>
        {
            if (OperatingSystem.IsWindows()) return;
            File.SetUnixFileMode(OwnerPath, DurableFile.OwnerOnly | UnixFileMode.GroupRead | UnixFileMode.OtherRead);
        });
    }

    public void Dispose() => _lock.Dispose();

    private static Schema.FolderOwner OwnerOf(JoinToken token) => new()
    {
        Cluster = token.Cluster,
        KeyHash = ByteString.CopyFrom(token.KeyHash),
        Workers = token.Workers,
        Addresses = { token.Addresses.Select(address => address.Address) },
    };

    private static Schema.FolderOwner Checked(Schema.FolderOwner owner)
    {
        Untrusted.Require(JoinToken.IsCluster(owner.Cluster));
        Untrusted.Require(owner.Addresses.All(address => HostAndPort.TryParse(address) is not null));
        Untrusted.Number(owner.Workers, WorkerNames.MaxWorkers);
        return owner;
    }

    /// <summary>Returns null if the file is missing or damaged.</summary>
    private Schema.FolderOwner? ReadOwner() =>
        File.Exists(OwnerPath) ? Protobuf.TryDecode(File.ReadAllBytes(OwnerPath), Schema.FolderOwner.Parser, Checked) : null;

    private string OnlyCluster() => RelayFolder.ClustersIn(_path) switch
    {
        [var only] => only,
        [] => throw new LaunchException($"No relay has used the folder '{_path}'. Pass the folder of 'dpwa relay --keep'."),
        _ => throw new LaunchException(
            $"The folder '{_path}' has runs of several tokens. Start the relay once with the one that you want to replace."),
    };
}
