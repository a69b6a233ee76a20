namespace Dpwa.Tests.Configuration;

/// <summary>Tests that a file as people type or paste it means what they intend, or gets a message with the right spelling.</summary>
public sealed class SpellingTests
{
    [Theory]
    [InlineData("method: AD-PSGD", "method: ad-psgd")]
    [InlineData("Method: ad_psgd", "method: ad-psgd")]
    [InlineData("METHOD: adpsgd", "method: ad-psgd")]
    [InlineData("method: GoSGD", "method: gosgd")]
    [InlineData("method: DPWA", "method: dpwa")]
    [InlineData("Interpolation: Clock", "method: dpwa\ninterpolation: clock")]
    [InlineData("transport: Shared-Memory", "transport: shared_memory")]
    [InlineData("final-model: All", "final_model: all")]
    [InlineData("maxUpload: 20", "max_upload: 20")]
    [InlineData("max upload: 20", "max_upload: 20")]
    [InlineData("max_upload:\u00A020\u202FMbit/s", "max_upload: 20")]
    [InlineData("policies:\n\u00A0\u00A0Outlier-Filter: Off", "policies: {outlier_filter: off}")]
    public void Case_separators_and_the_kind_of_space_do_not_matter(string written, string meant) =>
        Assert.Equal(Parse(meant), Parse(written));

    [Theory]
    [InlineData(true, "on", "true", "True", "yes", "YES", "1")]
    [InlineData(false, "off", "false", "False", "no", "No", "0")]
    public void A_policy_takes_the_usual_words_for_on_and_off(bool isOn, params string[] words) =>
        Assert.All(words, word => Assert.Equal(isOn, Parse($"policies: {{outlier_filter: {word}}}").Policies.OutlierFilter));

    [Theory]
    [InlineData("20 Mbit/s", 20)]
    [InlineData("20MBit", 20)]
    [InlineData("20 Mbps", 20)]
    [InlineData("20 Mb/s", 20)]
    [InlineData("500 kbit/s", 0.5)]
    [InlineData("1.5 Gbps", 1500)]
    [InlineData("2.5 MB/s", 20)]
    [InlineData("100 kB/s", 0.8)]
    [InlineData("1 MiB/s", 8.388608)]
    [InlineData("2e1", 20)]
    [InlineData("20.", 20)]
    public void A_rate_may_have_a_unit(string written, double megabits) =>
        Assert.Equal(megabits, Parse($"max_upload: {written}").MaxUpload!.Value, precision: 9);

    [Theory]
    [InlineData("2500ms", 2.5)]
    [InlineData("30s", 30)]
    [InlineData("1.5 min", 90)]
    [InlineData("2 Hours", 7200)]
    public void A_time_may_have_a_unit(string written, double seconds)
    {
        DpwaOptions options = Parse($"timeout_ms: {written}\nexchange_deadline_ms: {written}\noutage_timeout_ms: {written}");
        Assert.All([options.Timeout, options.ExchangeDeadline, options.OutageTimeout], time => Assert.Equal(seconds, time?.TotalSeconds));
    }

    [Theory]
    [InlineData("max_upload: # 20")]
    [InlineData("max_upload: null")]
    [InlineData("policies:\n  # outlier_filter: off")]
    [InlineData("discovery:\n  # folder: members")]
    public void A_key_without_a_value_has_its_default(string written) => Assert.Equal(Parse(""), Parse(written));

    [Theory]
    [InlineData("20 mb/s")]
    [InlineData("20 MB")]
    [InlineData("20M")]
    [InlineData("unlimited")]
    [InlineData("5 s")]
    public void An_unclear_rate_is_not_guessed(string written) => Assert.EndsWith(
        $"but is '{written}'; give Mbit/s or a unit, as in '500 kbit/s' or '2.5 MB/s', or delete the key for its default",
        Configs.ErrorOf($"{Configs.OneNode}max_upload: {written}"));

    [Theory]
    [InlineData("workers: 2", "workers lists addresses, not a number; delete it, and use 'dpwa run --workers 2 PROGRAM'")]
    [InlineData("max_upload:20", "write each setting as 'key: value', with a space after the colon, not as 'max_upload:20'")]
    [InlineData("max_upload = 20", "write each setting as 'key: value', with a space after the colon, not as 'max_upload = 20'")]
    [InlineData("max_upload: 0,5", "but is '0,5'; write numbers without commas, as in 2500 or 0.5")]
    [InlineData("outlier_filter: no", "'outlier_filter' belongs under 'policies', as in 'policies: {outlier_filter: …}'")]
    [InlineData("discovery.folder: a", "'discovery.folder' belongs under 'discovery', as in 'discovery: {folder: …}'")]
    [InlineData("policies: {nan_recovery: never}", "policies.nan_recovery must be on or off, but is 'never'")]
    [InlineData("//max_upload: 20", "unknown key '//max_upload'; did you mean 'max_upload'?")]
    [InlineData("max_upload: 1\nmax-upload: 2", "are two names for the same key; keep only 'max_upload'")]
    public void Other_spellings_get_the_right_one(string written, string message) =>
        Assert.Contains(Configs.ErrorsOf(written), error => error.Message.EndsWith(message, StringComparison.Ordinal));

    private static DpwaOptions Parse(string settings) => DpwaOptions.Parse(Configs.OneNode + settings);
}
