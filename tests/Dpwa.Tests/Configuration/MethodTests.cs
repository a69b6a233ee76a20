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
        Assert.Equal(("ad-psgd", ExchangeKind.Swap), (file.Method, file.Exchange));
    }

    [Theory]
    [InlineData("ad-psgd", ExchangeKind.Swap, 1)]
    [InlineData("dpwa", ExchangeKind.Pull, 1)]
    [InlineData("gosgd", ExchangeKind.PushSum, 0.5)]
    public void The_method_sets_the_exchange(string method, ExchangeKind exchange, double probability)
    {
        DpwaOptions[] all =
        [
            new() { Method = method },
            GossipMethods.Options("gosgd") with { Method = method },
            DpwaOptions.Parse($"method: {method}\n{Workers}"),
        ];
        Assert.All(all, options => Assert.Equal((exchange, probability), (options.Exchange, options.FetchProbability)));
    }

    [Fact]
    public void An_explicit_setting_wins_in_any_order()
    {
        Assert.Equal(0.25, new DpwaOptions { FetchProbability = 0.25, Method = "gosgd" }.FetchProbability);
        Assert.Equal(0.25, new DpwaOptions { Method = "gosgd", FetchProbability = 0.25 }.FetchProbability);
    }
}
