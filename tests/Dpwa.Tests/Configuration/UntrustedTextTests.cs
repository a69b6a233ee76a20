using Dpwa.Configuration;

namespace Dpwa.Tests.Configuration;

public class UntrustedTextTests
{
    [Theory]
    [InlineData("größe \ud83d\ude00", "größe \ud83d\ude00")]
    [InlineData("a\u001b[31m\u202E\u2028b", "a [31m  b")]
    [InlineData("a\uFFFD\u0378b", "a  b")]
    public void Characters_forbidden_in_names_are_not_displayed(string text, string shown)
    {
        Assert.Equal(shown, UntrustedText.Printable(text));
        Assert.Equal(text == shown, TextRules.Name(text) is null);
    }
}
