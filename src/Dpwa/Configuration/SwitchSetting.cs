namespace Dpwa.Configuration;

/// <summary>A key that is on or off.</summary>
internal sealed class SwitchSetting<T>(string key, Func<T, bool> get, Func<T, bool, T> set, string meaning = "")
    : ValueSetting<T>(key, meaning)
{
    public override string Expected => "on or off";

    protected override string? Get(T options) => get(options) ? "on" : "off";

    protected override T Set(T options, string text) => set(options, IsOn(text) is true);

    protected override string? Fault(string text) => IsOn(text) is null ? $"must be {Expected}, but is {Words.Quote(text)}" : null;

    // The words of YAML 1.1, and the numbers that environment variables use.
    private static bool? IsOn(string text) => text.ToLowerInvariant() switch
    {
        "on" or "true" or "yes" or "1" => true,
        "off" or "false" or "no" or "0" => false,
        _ => null,
    };
}
