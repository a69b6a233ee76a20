namespace Dpwa.Tests.Configuration;

/// <summary>Tests that a method means the same in code as in a file.</summary>
public class MethodTests
{
    private const string Workers = "workers: [{name: w1, host: localhost, port: 1}]";

    [Fact]
    public void New_options_are_those_of_a_file_without_settings()
    {
        var file = DpwaOptions.Parse(Workers);
        Assert.Equal(file, new DpwaOptions { Workers = file.Workers });
        Assert.Equal("auto", file.Method);
    }

    [Theory]
    [InlineData("auto", 1)]
    [InlineData("ad-psgd", 1)]
    [InlineData("sparse", 1)]
    [InlineData("dpwa", 1)]
    [InlineData("gosgd", 0.5)]
    public void The_method_sets_the_default_fetch_probability(string method, double probability)
    {
        DpwaOptions[] all =
        [
            new() { Method = method },
            GossipMethods.Options("gosgd") with { Method = method },
            DpwaOptions.Parse($"method: {method}\n{Workers}"),
        ];
        Assert.All(all, options => Assert.Equal((method, probability), (options.Method, options.FetchProbability)));
    }

    [Fact]
    public void An_explicit_setting_wins_in_any_order()
    {
        Assert.Equal(0.25, new DpwaOptions { FetchProbability = 0.25, Method = "gosgd" }.FetchProbability);
        Assert.Equal(0.25, new DpwaOptions { Method = "gosgd", FetchProbability = 0.25 }.FetchProbability);
    }
}
