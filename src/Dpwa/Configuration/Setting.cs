using System.Globalization;

namespace Dpwa.Configuration;

/// <summary>A key of the configuration, or of a map in it. <see cref="Settings"/> declares them all.</summary>
/// <typeparam name="T">The record with the value.</typeparam>
internal abstract class Setting<T>(string key, string meaning)
{
    public string Key => key;

    /// <summary>The description in the documentation; empty for the keys of a map.</summary>
    public string Meaning => meaning;

    /// <summary>The valid values, as in "must be a number from 0 to 1".</summary>
    public abstract string Expected { get; }

    /// <summary>The default in words; null to show the value of new options.</summary>
    public string? Default { get; init; }

    /// <summary>A link to more documentation, or null.</summary>
    public string? More { get; init; }

    public bool IsRequired { get; init; }

    /// <summary>true for a key without effect that is accepted only because files of the original Python library contain it.</summary>
    public bool IsHidden { get; init; }

    /// <summary>The keys that belong under this one.</summary>
    public virtual IEnumerable<string> InnerKeys => [];

    /// <summary>Returns the options with a value from a file. Reports an invalid value, and leaves the options as they are.</summary>
    /// <param name="options">The record.</param>
    /// <param name="value">The value.</param>
    /// <param name="name">The key in messages, such as <c>discovery.folder</c>.</param>
    /// <param name="errors">Collects the errors.</param>
    public abstract T Read(T options, YamlValue value, string name, ErrorList errors);

    /// <summary>Reports an invalid value that was set in code.</summary>
    public abstract void Check(T options, string name, ErrorList errors);

    /// <summary>Returns the value as YAML, or null to omit the key.</summary>
    public abstract string? Write(T options);
}

/// <summary>A key with a scalar value, which is validated as text.</summary>
internal abstract class ValueSetting<T>(string key, string meaning) : Setting<T>(key, meaning)
{
    public override T Read(T options, YamlValue value, string name, ErrorList errors)
    {
        string? text = value is YamlScalar { Text: { } written } ? Respell(written) : null;
        string? fault = text is null ? $"must be {Expected}, but is {value}" : Fault(text);
        if (fault is null)
            return Set(options, text!);
        errors.Add(value.Location, $"{name} {fault}{Advice(text ?? "")}");
        return options;
    }

    public override void Check(T options, string name, ErrorList errors)
    {
        if (Get(options) is { } text && Fault(text) is { } fault)
            errors.Add(default, $"{name} {fault}");
    }

    public override string? Write(T options) => Get(options) is { } text ? Words.Yaml(text) : null;

    /// <summary>Returns a value from a file in the spelling that code must use.</summary>
    protected virtual string Respell(string text) => text;

    /// <summary>Returns the end of the message about an invalid value in a file, which says how to write it.</summary>
    protected virtual string Advice(string text) => "";

    protected abstract string? Get(T options);

    protected abstract T Set(T options, string text);

    /// <summary>Returns the error message for a value, or null if it is valid.</summary>
    protected abstract string? Fault(string text);
}

internal sealed class TextSetting<T>(
    string key, Func<T, string?> get, Func<T, string, T> set, Func<string, string?> fault, string meaning = "")
    : ValueSetting<T>(key, meaning)
{
    public override string Expected => "a string";

    protected override string? Get(T options) => get(options);

    protected override T Set(T options, string text) => set(options, text);

    protected override string? Fault(string text) => fault(text);
}

internal sealed class NumberSetting<T>(
    string key, double min, double max, Func<T, double?> get, Func<T, double, T> set, string meaning = "")
    : ValueSetting<T>(key, meaning)
{
    public bool IsWhole { get; init; }

    /// <summary>null for a plain number.</summary>
    public Unit? Unit { get; init; }

    public override string Expected
    {
        get
        {
            string from = min > int.MinValue ? $" from {min}" : "";
            string to = max < int.MaxValue ? $" to {max}" : "";
            return (IsWhole ? "an integer" : "a number") + from + to;
        }
    }

    protected override string? Get(T options) => get(options)?.ToString(CultureInfo.InvariantCulture);

    protected override T Set(T options, string text) => set(options, Parse(text));

    protected override string? Fault(string text)
    {
        double number = Parse(text);
        bool isValid = number >= min && number <= max && (!IsWhole || double.IsInteger(number));
        return isValid ? null : $"must be {Expected}, but is {Words.Quote(text)}";
    }

    protected override string Advice(string text)
    {
        if (text.Contains(',', StringComparison.Ordinal))
            return "; write numbers without commas, as in 2500 or 0.5";
        return Unit is null ? "" : $"; give {Unit.Name} or a unit, as in {Unit.Examples}, or delete the key for its default";
    }

    private double Parse(string text)
    {
        int end = text.AsSpan().LastIndexOfAnyInRange('0', '9') + 1;
        return Unit is not null && text[end..].Trim() is [_, ..] unit and not "."
            ? ParsePlain(text[..end]) * Unit.SizeOf(unit)
            : ParsePlain(text);
    }

    private static double ParsePlain(string text)
    {
        // The Python library reads 2_500 as 2500, and 0755 as octal. Other programs read 0755 as decimal, so it is an error.
        bool isAmbiguous = text.TrimStart('+', '-') is ['0', >= '0' and <= '9', ..];
        string digits = text.Replace("_", "", StringComparison.Ordinal);
        return !isAmbiguous && double.TryParse(digits, NumberStyles.Float, CultureInfo.InvariantCulture, out double number)
            ? number
            : double.NaN;
    }
}

/// <summary>A list of strings.</summary>
internal sealed class ListSetting<T>(string key, Func<T, IReadOnlyList<string>> get, Func<T, string[], T> set, Func<string, string?> fault)
    : Setting<T>(key, meaning: "")
{
    public override string Expected => "a list of strings";

    public override T Read(T options, YamlValue value, string name, ErrorList errors)
    {
        if (value is not YamlList list || !list.Items.All(item => item is YamlScalar { Text: not null }))
        {
            errors.Add(value.Location, $"{name} must be {Expected}, but is {value}");
            return options;
        }

        YamlScalar[] items = [.. list.Items.Cast<YamlScalar>()];
        foreach (YamlScalar item in items.Where(item => fault(item.Text!) is not null))
            errors.Add(item.Location, $"{name} {fault(item.Text!)}");
        return set(options, [.. items.Select(item => item.Text!)]);
    }

    public override void Check(T options, string name, ErrorList errors)
    {
        foreach (string problem in get(options).Select(item => fault(item ?? "")).OfType<string>())
            errors.Add(default, $"{name} {problem}");
    }

    public override string? Write(T options) => get(options) is [] ? null : $"[{string.Join(", ", get(options).Select(Words.Yaml))}]";
}

/// <summary>One of several words.</summary>
internal class WordSetting(
    string key, IReadOnlyList<string> words, Func<DpwaOptions, string> get, Func<DpwaOptions, string, DpwaOptions> set, string meaning)
    : ValueSetting<DpwaOptions>(key, meaning)
{
    public override string Expected => $"{string.Join(", ", words.SkipLast(1))} or {words[^1]}";

    protected override string Respell(string text) => words.FirstOrDefault(word => Words.AreSame(word, text)) ?? text;

    protected override string? Get(DpwaOptions options) => get(options);

    protected override DpwaOptions Set(DpwaOptions options, string text) => set(options, text);

    protected override string? Fault(string text) =>
        words.Contains(text) ? null : $"has the unknown value {Words.Quote(text)}{Words.Suggest(text, words)}";
}

/// <summary>One of several words, which stand for the values of an enumeration in their order.</summary>
internal sealed class EnumSetting<TEnum>(
    string key, string[] words, Func<DpwaOptions, TEnum> get, Func<DpwaOptions, TEnum, DpwaOptions> set, string meaning)
    : WordSetting(
        key, words,
        options => Enum.IsDefined(get(options)) ? words[Array.IndexOf(Enum.GetValues<TEnum>(), get(options))] : get(options).ToString(),
        (options, word) => set(options, Enum.GetValues<TEnum>()[Array.IndexOf(words, word)]),
        meaning)
    where TEnum : struct, Enum;

/// <summary>A key with a map of further keys, such as <c>discovery: {folder: runs}</c>.</summary>
/// <param name="key">The key.</param>
/// <param name="expected">The valid values.</param>
/// <param name="keys">The keys of the map.</param>
/// <param name="empty">The record to begin with if the options have none.</param>
/// <param name="get">Returns the record with the values of the map, or null.</param>
/// <param name="set">Returns the options with such a record.</param>
/// <param name="meaning">The description in the documentation.</param>
internal sealed class MapSetting<T, TPart>(
    string key, string expected, SettingTable<TPart> keys, TPart empty, Func<T, TPart?> get, Func<T, TPart, T> set, string meaning)
    : Setting<T>(key, meaning)
    where T : class
    where TPart : class
{
    public override string Expected => expected;

    public override IEnumerable<string> InnerKeys => keys.Documented.Select(setting => setting.Key);

    /// <summary>Handles a scalar given instead of the map. Returns the updated options, or null if it is invalid.</summary>
    public Func<T, string, T?> Short { get; init; } = (_, _) => null;

    /// <summary>Whether a misplaced value may be a secret, which messages must not repeat.</summary>
    public bool IsSecret { get; init; }

    public override T Read(T options, YamlValue value, string name, ErrorList errors)
    {
        if (value is YamlMap map)
            return set(options, keys.Read(get(options) ?? empty, map, $"{name}.", errors));
        if (value is YamlScalar { Text: { } text } && Short(options, text) is { } result)
            return result;
        errors.Add(value.Location, $"{name} must be {expected}{(IsSecret ? "" : $", but is {value}")}");
        return options;
    }

    public override void Check(T options, string name, ErrorList errors)
    {
        if (get(options) is { } part)
            keys.Check(part, $"{name}.", errors);
    }

    public override string? Write(T options) => get(options) is { } part ? $"{{{string.Join(", ", keys.Write(part))}}}" : null;
}
