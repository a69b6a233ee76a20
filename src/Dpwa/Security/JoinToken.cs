using System.Buffers.Text;
using System.IO.Hashing;
using System.Security.Cryptography;
using System.Text;
using Dpwa.Configuration;
using static System.Buffers.Binary.BinaryPrimitives;

namespace Dpwa.Security;

/// <summary>
/// The token that invites a machine to a run: <c>dpwa1-</c> followed by the fields in base64url. It contains the cluster
/// key, so <see cref="ToString"/> does not reveal it.
/// </summary>
/// <param name="key">The cluster key.</param>
/// <param name="workers">The world size.</param>
/// <param name="inviter">A worker that can be reached.</param>
internal sealed class JoinToken(byte[] key, int workers, WorkerAddress inviter)
{
    public const string Prefix = "dpwa1-";

    // Layout: the key; the world size, the inviter's rank and its port as u16; its host; a CRC-32 of all of these.
    private const int KeyBytes = 16, HostOffset = KeyBytes + 3 * sizeof(ushort), MaxLength = 400;

    /// <summary>The cluster key in hexadecimal, as a key file has it.</summary>
    public string Key => Convert.ToHexStringLower(key);

    public int Workers => workers;

    public WorkerAddress Inviter => inviter;

    public string Cluster => ClusterOf(Key);

    /// <summary>Returns the name of the cluster for a key in hexadecimal. It does not reveal the key.</summary>
    public static string ClusterOf(string key) => $"training-{Convert.ToHexStringLower(SHA256.HashData(Convert.FromHexString(key)), 0, 6)}";

    /// <summary>Returns a random key, in hexadecimal.</summary>
    public static string NewKey() => RandomNumberGenerator.GetHexString(2 * KeyBytes, lowercase: true);

    /// <summary>Returns the token for a hexadecimal key, or null if the key does not have the format of <see cref="NewKey"/>.</summary>
    public static JoinToken? Of(string key, int workers, WorkerAddress inviter) =>
        key.Length == 2 * KeyBytes && key.All(char.IsAsciiHexDigit) ? new(Convert.FromHexString(key), workers, inviter) : null;

    /// <summary>Reads an untrusted token. White space is ignored, because mail and chat programs break long lines.</summary>
    /// <exception cref="DpwaConfigurationException">The text is no token, or a damaged one. The message does not repeat it.</exception>
    public static JoinToken Parse(string text)
    {
        text = string.Concat(text.Where(c => !char.IsWhiteSpace(c)));
        if (!text.StartsWith(Prefix, StringComparison.Ordinal))
            throw SecretFile.Wrong(null, $"This is not a token: tokens start with '{Prefix}'. Copy the command that 'dpwa invite' prints.");
        return TryDecode(text.AsSpan(Prefix.Length))
            ?? throw SecretFile.Wrong(
                null, "The token is damaged: part of it is missing or was changed. Run 'dpwa invite' and copy the whole token again.");
    }

    /// <summary>Returns the token as text.</summary>
    public string Encode()
    {
        byte[] bytes = [.. key, .. new byte[HostOffset - KeyBytes], .. Encoding.UTF8.GetBytes(inviter.Host)];
        int[] numbers = [workers, WorkerNames.IndexOf(inviter.Name, workers)!.Value, inviter.Port];
        for (int i = 0; i < numbers.Length; i++)
            WriteUInt16LittleEndian(bytes.AsSpan(KeyBytes + i * sizeof(ushort)), (ushort)numbers[i]);
        return Prefix + Base64Url.EncodeToString([.. bytes, .. Crc32.Hash(bytes)]);
    }

    /// <summary>Returns a description without the secret.</summary>
    public override string ToString() => $"a token of {Cluster}";

    private static JoinToken? TryDecode(ReadOnlySpan<char> text)
    {
        if (text.Length > MaxLength || !Base64Url.IsValid(text, out int length) || length <= HostOffset + sizeof(uint))
            return null;
        byte[] all = Base64Url.DecodeFromChars(text), bytes = all[..^sizeof(uint)];
        if (!Crc32.Hash(bytes).SequenceEqual(all.AsSpan(^sizeof(uint))))
            return null;
        (int count, int index, int port) = (Number(0), Number(1), Number(2));
        string host = Encoding.UTF8.GetString(bytes.AsSpan(HostOffset));
        return count <= WorkerNames.MaxWorkers && index < count && port > 0 && TextRules.Host(host) is null
            ? new(bytes[..KeyBytes], count, new(WorkerNames.NameOf(index), host, port))
            : null;

        int Number(int i) => ReadUInt16LittleEndian(bytes.AsSpan(KeyBytes + i * sizeof(ushort)));
    }
}
