using System.Buffers.Text;
using System.IO.Hashing;
using System.Text;
using Dpwa.Ranks;

namespace Dpwa.Fuzz.Targets.Joining;

/// <summary>
/// The token of <c>dpwa run --join</c>. Promises: it is read, or a <see cref="DpwaConfigurationException"/> explains why not without
/// repeating it. A token that is read gives valid options, and is the same after it has been written again.
/// </summary>
internal sealed class TokenTarget : FuzzTarget
{
    private const string Key = "00112233445566778899aabbccddeeff";

    public override string Name => "tokens";

    public override string Extension => ".txt";

    public override int Longest => 600;

    public override IReadOnlyList<byte[]> Words { get; } = [.. Texts(JoinToken.Prefix, "AAAA", "____", "=", "\n", " ", "\u001b[31m")];

    public override IEnumerable<byte[]> Seeds() => Texts(
        from host in (string[])["203.0.113.5", "fd08::1", "pc.example.org"]
        select JoinToken.Of(Key, workers: 3, new("", host, 23_700), new("", "relay", 443))!.Encode());

    /// <summary>Corrects the checksum.</summary>
    public override byte[] Repair(byte[] input, Random random)
    {
        ReadOnlySpan<byte> text = input.AsSpan(Math.Min(input.Length, JoinToken.Prefix.Length));
        if (random.Next(4) == 0 || !Base64Url.IsValid(text, out int length) || length < sizeof(uint))
            return input;
        byte[] fields = Base64Url.DecodeFromUtf8(text)[..^sizeof(uint)];
        return Encoding.UTF8.GetBytes(JoinToken.Prefix + Base64Url.EncodeToString([.. fields, .. Crc32.Hash(fields)]));
    }

    public override bool Check(byte[] input)
    {
        string text = Encoding.UTF8.GetString(input);
        JoinToken token;
        try
        {
            token = JoinToken.Parse(text);
        }
        catch (DpwaConfigurationException e)
        {
            ForPeople.Check(e.Message);
            Require(text.Length < 30 || !e.Message.Contains(text[8..28], StringComparison.Ordinal), "an error repeats the token");
            return false;
        }

        string[] rendezvous = [.. token.Addresses.Select(address => address.Address)];
        new DpwaOptions { Cluster = token.Cluster, Discovery = new() { Gossip = token.Workers, Seeds = rendezvous } }.Validate();
        ForPeople.Check(string.Join(' ', rendezvous));
        Require(!token.ToString().Contains(token.Key, StringComparison.Ordinal), "a description shows the key");
        var again = JoinToken.Parse(token.Encode());
        Require((again.Key, again.Workers) == (token.Key, token.Workers), "a token changes when written");
        Require(again.Addresses.SequenceEqual(token.Addresses), "the addresses of a token change when written");
        return true;
    }
}
