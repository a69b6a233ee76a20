using System.Buffers.Text;
using System.IO.Hashing;
using System.Security.Cryptography;
using System.Text;
using Dpwa.Configuration;
using Dpwa.Transport.Security;
using static System.Buffers.Binary.BinaryPrimitives;

namespace Dpwa.Ranks;

/// <summary>
/// The token that invites a machine to a run: <c>dpwa1-</c> followed by the fields in base64url. It contains the cluster
/// key, so <see cref="ToString"/> does not reveal it.
/// </summary>
/// <param name="key">The cluster key.</param>
/// <param name="workers">The world size.</param>
/// <param name="addresses">The addresses at which relays or workers accept connections, now or later. They have no names.</param>
internal sealed class JoinToken(byte[] key, int workers, IReadOnlyList<WorkerAddress> addresses)
{
    public const string Prefix = "dpwa1-";

    /// <summary>The maximum number of addresses.</summary>
    public const int MaxAddresses = 8;

    // Layout: the key; the world size as u16; words of text, separated by spaces; a CRC-32 of all of these. The words are the addresses
    // and, if the key has been rotated, the mark followed by the digits of the cluster's name.
    private const char ClusterMark = '#';
    private const string ClusterPrefix = "training-";
    private const int ClusterBytes = 6;
    private const int KeyBytes = 16;
    private const int AddressOffset = KeyBytes + sizeof(ushort);

    /// <summary>The maximum number of characters after the prefix. Longer text is rejected without decoding it.</summary>
    private const int MaxLength = 3000;

    /// <summary>The cluster key in hexadecimal, as a key file has it.</summary>
    public string Key => Convert.ToHexStringLower(key);

    public int Workers => workers;

    public IReadOnlyList<WorkerAddress> Addresses => addresses;

    /// <summary>
    /// The name of the cluster, which identifies its runs. The first key determines it, without being revealed by it, and later keys
    /// inherit it.
    /// </summary>
    public string Cluster { get; private init; } = FirstClusterOf(key);

    /// <summary>A hash by which a relay recognizes the key without storing it.</summary>
    public byte[] KeyHash => SHA256.HashData(key);

    /// <summary>Returns the token of a new run, with a method or the default one.</summary>
    /// <exception cref="DpwaJoinException">There are too many workers.</exception>
    public static JoinToken Create(int workers, string? method, params IEnumerable<WorkerAddress> addresses)
    {
        if (workers > WorkerNames.MaxWorkers)
            throw new DpwaJoinException($"The number of workers must be at most {WorkerNames.MaxWorkers} for a run with a token.");
        if (workers > GossipMethods.MaxOneWayWorkers && method is not (GossipMethods.AdPsgd or GossipMethods.Pull))
        {
            throw new DpwaJoinException(
                $"The number of workers must be at most {GossipMethods.MaxOneWayWorkers}, because each worker sends to all others. "
                + "For more workers on a fast network, use 'dpwa run --invite --method ad-psgd'.");
        }

        return Of(NewKey(), workers, addresses)!;
    }

    /// <summary>Returns a random key, in hexadecimal.</summary>
    public static string NewKey() => RandomNumberGenerator.GetHexString(2 * KeyBytes, lowercase: true);

    /// <summary>Returns the token for a hexadecimal key, or null if the key does not have the format of <see cref="NewKey"/>.</summary>
    public static JoinToken? Of(string key, int workers, params IEnumerable<WorkerAddress> addresses)
    {
        if (key.Length != 2 * KeyBytes || !key.All(char.IsAsciiHexDigit))
            return null;
        return new(Convert.FromHexString(key), workers, [.. addresses.Select(Nameless).Distinct().Take(MaxAddresses)]);
    }

    /// <summary>Returns true if a name has the form of <see cref="Cluster"/>; otherwise, false.</summary>
    public static bool IsCluster(string name) =>
        name.Length == ClusterPrefix.Length + 2 * ClusterBytes
        && name.StartsWith(ClusterPrefix, StringComparison.Ordinal)
        && name.Skip(ClusterPrefix.Length).All(char.IsAsciiHexDigitLower);

    /// <summary>Returns this token for the runs of an existing cluster; null if the name is not that of a token's cluster.</summary>
    public JoinToken? ForCluster(string name) => IsCluster(name) ? new JoinToken(key, workers, addresses) { Cluster = name } : null;

    /// <summary>Creates the certificate with which a relay or a tool authenticates under a name. The key stays in memory.</summary>
    public WorkerIdentity Mint(string name) => ClusterKey.Parse(path: null, Key).Mint(Cluster, name);

    /// <summary>Reads an untrusted token. White space is ignored, because mail and chat programs break long lines.</summary>
    /// <exception cref="DpwaConfigurationException">The text is no token, or a damaged one. The message does not repeat it.</exception>
    public static JoinToken Parse(string text)
    {
        text = string.Concat(text.Where(c => !char.IsWhiteSpace(c)));
        if (!text.StartsWith(Prefix, StringComparison.Ordinal))
            throw SecretFile.Wrong(null, $"This is not a token: tokens start with '{Prefix}'. Get one from 'dpwa token'.");
        return TryDecode(text.AsSpan(Prefix.Length))
            ?? throw SecretFile.Wrong(
                null, "The token is damaged: part of it is missing or was changed. Copy the whole token again.");
    }

    /// <summary>Returns the token as text.</summary>
    public string Encode()
    {
        string text = string.Join(' ', addresses.Select(address => address.Address));
        if (Cluster != FirstClusterOf(key))
            text += $" {ClusterMark}{Cluster[ClusterPrefix.Length..]}";
        byte[] bytes = [.. key, 0, 0, .. Encoding.UTF8.GetBytes(text)];
        WriteUInt16LittleEndian(bytes.AsSpan(KeyBytes), (ushort)workers);
        return Prefix + Base64Url.EncodeToString([.. bytes, .. Crc32.Hash(bytes)]);
    }

    /// <summary>Returns a description without the secret.</summary>
    public override string ToString() => $"a token of {Cluster}";

    private static string FirstClusterOf(byte[] key) => ClusterPrefix + Convert.ToHexStringLower(SHA256.HashData(key), 0, ClusterBytes);

    private static WorkerAddress Nameless(WorkerAddress address) => new("", address.Host, address.Port);

    private static JoinToken? TryDecode(ReadOnlySpan<char> text)
    {
        if (text.Length > MaxLength || !Base64Url.IsValid(text))
            return null;
        byte[] bytes = Base64Url.DecodeFromChars(text);
        if (bytes.Length <= AddressOffset + sizeof(uint))
            return null;

        byte[] fields = bytes[..^sizeof(uint)];
        if (!Crc32.Hash(fields).SequenceEqual(bytes.AsSpan(^sizeof(uint))))
            return null;
        int worldSize = ReadUInt16LittleEndian(fields.AsSpan(KeyBytes));
        if (worldSize is 0 or > WorkerNames.MaxWorkers)
            return null;

        string[] parts = Encoding.UTF8.GetString(fields.AsSpan(AddressOffset)).Split($" {ClusterMark}", 2);
        HostAndPort?[] found = [.. parts[0].Split(' ').Select(HostAndPort.TryParse)];
        if (found.Length > MaxAddresses || found.Any(address => address?.Port is null))
            return null;
        var token = new JoinToken(fields[..KeyBytes], worldSize, [.. found.Select(address => address!.Anyone)]);
        return parts is [_, var digits] ? token.ForCluster(ClusterPrefix + digits) : token;
    }
}
