using Dpwa.Ranks;

namespace Dpwa.Tests.Ranks;

public class JoinTokenTests
{
    private const string Key = "00112233445566778899aabbccddeeff";

    private static readonly JoinToken Token = JoinToken.Of(Key, workers: 3, new("w2", "203.0.113.5", 23_700), new("", "fd08::1", 443))!;

    [Fact]
    public void A_token_survives_email_line_wrapping()
    {
        var read = JoinToken.Parse($" {Token.Encode().Insert(30, "\r\n  ")}\n");

        Assert.Equal((Key, 3, Token.Cluster), (read.Key, read.Workers, read.Cluster));
        Assert.Equal(["203.0.113.5:23700", "[fd08::1]:443"], read.Addresses.Select(address => $"{address}"));
    }

    [Fact]
    public void Every_changed_or_missing_character_is_noticed()
    {
        string text = Token.Encode();
        for (int i = JoinToken.Prefix.Length; i < text.Length; i++)
        {
            foreach (string damaged in (string[])[text[..i], text.Remove(i, 1), text.Remove(i, 1).Insert(i, text[i] == 'A' ? "Q" : "A")])
            {
                string message = Assert.Throws<DpwaConfigurationException>(() => JoinToken.Parse(damaged)).Message;
                Assert.Contains("The token is damaged", message, StringComparison.Ordinal);
            }
        }
    }

    [Fact]
    public void A_token_with_another_key_can_belong_to_the_same_cluster()
    {
        string key = JoinToken.NewKey();

        var read = JoinToken.Parse(JoinToken.Of(key, workers: 5, Token.Addresses)!.ForCluster(Token.Cluster)!.Encode());

        Assert.Equal((key, 5, Token.Cluster), (read.Key, read.Workers, read.Cluster));
        Assert.Equal(Token.Addresses, read.Addresses);
    }

    /// <summary>The name of the cluster is part of the names of files.</summary>
    [Theory]
    [InlineData("training-../../../etc")]
    [InlineData("training-0123456789a")]
    [InlineData("")]
    public void A_token_cannot_name_any_other_cluster(string name) => Assert.Null(Token.ForCluster(name));

    [Fact]
    public void Each_training_has_its_own_key_and_cluster()
    {
        JoinToken[] tokens = [.. Enumerable.Range(0, 100).Select(_ => JoinToken.Of(JoinToken.NewKey(), 3, Token.Addresses)!)];

        Assert.Equal(tokens.Length, tokens.Select(token => token.Cluster).Distinct().Count());
    }
}
