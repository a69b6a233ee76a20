namespace Dpwa.Configuration;

/// <summary>The workers, a list of maps.</summary>
internal sealed class WorkersSetting() : Setting<DpwaOptions>("workers", "The name and address of each worker.")
{
    private const string Example = "{name: w1, host: 10.0.0.1, port: 23700}";

    private static readonly SettingTable<WorkerAddress> Keys = new(
        new TextSetting<WorkerAddress>("name", n => n.Name ?? "", (n, v) => n with { Name = v }, TextRules.Name) { IsRequired = true },
        new TextSetting<WorkerAddress>("host", n => n.Host ?? "", (n, v) => n with { Host = v }, TextRules.Host) { IsRequired = true },

        // In code, port 0 stands for any free port.
        new NumberSetting<WorkerAddress>("port", 1, 65_535, n => n.Port == 0 ? null : n.Port, (n, v) => n with { Port = (int)v })
        {
            IsWhole = true,
            IsRequired = true,
        },
        new TextSetting<WorkerAddress>("listen", n => n.Listen, (n, v) => n with { Listen = v }, TextRules.Host),
        new NumberSetting<WorkerAddress>("listen_port", 1, 65_535, n => n.ListenPort, (n, v) => n with { ListenPort = (int)v })
        {
            IsWhole = true,
        });

    public override string Expected => $"a list such as [{Example}]";

    public override DpwaOptions Read(DpwaOptions options, YamlValue value, string name, ErrorList errors)
    {
        if (value is YamlScalar scalar && uint.TryParse(scalar.Text, out uint count))
        {
            errors.Add(value.Location, $"{name} lists addresses, not a number; delete it, and use 'dpwa run --workers {count} PROGRAM'");
            return options;
        }

        if (value is not YamlList { Items.Count: > 0 } list)
        {
            errors.Add(value.Location, $"{name} must be {Expected}, but is {(value is YamlList ? "empty" : value)}");
            return options;
        }

        List<(WorkerAddress Worker, SourceLocation Location)> workers = [];
        foreach (YamlValue item in list.Items)
        {
            if (item is YamlMap map)
                workers.Add((Keys.Read(new("", "", 0) { Source = map.Location.ToString() }, map, "", errors), map.Location));
            else
                errors.Add(item.Location, $"a worker must be a map such as {Example}, but is {item}");
        }

        CheckUnique(workers, errors);
        return options with { Workers = [.. workers.Select(pair => pair.Worker)] };
    }

    public override void Check(DpwaOptions options, string name, ErrorList errors)
    {
        if (options.Workers.Count == 0 && options.Discovery is null)
            errors.Add(default, $"{name} is empty; list every worker");
        for (int i = 0; i < options.Workers.Count; i++)
            Keys.Check(options.Workers[i], $"{name}[{i}].", errors);
        CheckUnique(options.Workers.Select(worker => (worker, default(SourceLocation))), errors);
    }

    public override string? Write(DpwaOptions options) => options is { Discovery: not null, Workers.Count: 0 }
        ? null
        : $"[{string.Join(", ", options.Workers.Select(worker => $"{{{string.Join(", ", Keys.Write(worker))}}}"))}]";

    private static void CheckUnique(IEnumerable<(WorkerAddress Worker, SourceLocation Location)> workers, ErrorList errors)
    {
        var names = new HashSet<string>(StringComparer.Ordinal);
        var addresses = new Dictionary<string, string>(StringComparer.OrdinalIgnoreCase);
        foreach ((WorkerAddress worker, SourceLocation location) in workers)
        {
            if (worker is { Name.Length: > 0 } && !names.Add(worker.Name))
                errors.Add(location, $"two workers are named {Words.Quote(worker.Name)}");
            if (worker is { Name: not null, Host.Length: > 0, Port: > 0 } && !addresses.TryAdd(worker.Address, worker.Name))
                errors.Add(location, $"{Words.Quote(worker.Name)} has the same host and port as {Words.Quote(addresses[worker.Address])}");
        }
    }
}
