using System.Collections.Immutable;

namespace Dpwa.Configuration;

/// <summary>The keys that a map may have.</summary>
internal sealed class SettingTable<T>(params ImmutableArray<Setting<T>> all)
{
    public ImmutableArray<Setting<T>> All => all;

    /// <summary>The keys that appear in the documentation and in suggestions.</summary>
    public IEnumerable<Setting<T>> Documented => all.Where(setting => !setting.IsHidden);

    /// <summary>Returns the options with the values of a map. Reports unknown, repeated and missing keys, and invalid values.</summary>
    /// <param name="options">The record.</param>
    /// <param name="map">The map.</param>
    /// <param name="owner">The prefix of the keys in messages, such as <c>discovery.</c></param>
    /// <param name="errors">Collects the errors.</param>
    public T Read(T options, YamlMap map, string owner, ErrorList errors)
    {
        var given = new Dictionary<string, YamlEntry>(StringComparer.Ordinal);
        foreach (YamlEntry entry in map.Entries)
        {
            if (all.FirstOrDefault(setting => entry.Sets(setting.Key)) is not { Key: var key })
                errors.Add(entry.Location, Unknown(entry.Key));
            else if (!given.TryAdd(key, entry))
                errors.Add(entry.Location, Duplicate(entry, given[key], key));
        }

        // Read in table order, because the valid values of 'constant' depend on 'interpolation'.
        foreach (Setting<T> setting in all)
        {
            if (given.TryGetValue(setting.Key, out YamlEntry? entry) && entry.HasValue)
                options = setting.Read(options, entry.Value, owner + entry.Key, errors);
            else if (setting.IsRequired)
                errors.Add(map.Location, $"{owner}{setting.Key} is missing");
        }

        return options;
    }

    public void Check(T options, string owner, ErrorList errors)
    {
        foreach (Setting<T> setting in all)
            setting.Check(options, owner + setting.Key, errors);
    }

    /// <summary>Returns a line <c>key: value</c> for each key.</summary>
    public IEnumerable<string> Write(T options) =>
        from setting in all
        let value = setting.Write(options)
        where value is not null
        select $"{setting.Key}: {value}";

    private static string Duplicate(YamlEntry entry, YamlEntry first, string key) => entry.Key == first.Key
        ? $"duplicate key '{entry.Key}'; it is already set at {first.Location}"
        : $"'{entry.Key}' and '{first.Key}' (at {first.Location}) are two names for the same key; keep only '{key}'";

    private string Unknown(string key)
    {
        // Messages call an inner key 'discovery.folder', so people write that too.
        foreach (Setting<T> outer in Documented)
        {
            if (outer.InnerKeys.FirstOrDefault(one => Words.AreSame(key, one) || Words.AreSame(key, $"{outer.Key}.{one}")) is { } inner)
                return $"{Words.Quote(key)} belongs under '{outer.Key}', as in '{outer.Key}: {{{inner}: …}}'";
        }

        return $"unknown key {Words.Quote(key)}{Words.Suggest(key, [.. Documented.Select(setting => setting.Key)])}";
    }
}
