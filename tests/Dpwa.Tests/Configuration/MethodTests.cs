namespace Dpwa.Tests.Configuration;

/// <summary>Tests that the default method is the same in code as in a file.</summary>
public class MethodTests
{
    private const string Workers = "workers: [{name: w1, host: localhost, port: 1}]";

    [Fact]
    public void Default_options_match_a_file_without_settings()
    {
        var file = DpwaOptions.Parse(Workers);
        Assert.Equal(file, new DpwaOptions { Workers = file.Workers });
        Assert.Equal("auto", file.Method);
    }
}
