namespace Dpwa.Configuration;

/// <summary>The workers, a list of maps.</summary>
internal sealed class NodesSetting() : Setting<DpwaOptions>("nodes", "The workers of the cluster.")
{
    private const string Example = "{name: w1, host: 10.0.0.1, port: 23700}";

    private static readonly SettingTable<WorkerAddress> Keys = new(
        new TextSetting<WorkerAddress>("name", n => n.Name ?? "", (n, v) => n with { Name = v }, NameFault) { IsRequired = true },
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
        if (value is not YamlList { Items.Count: > 0 } list)
        {
            errors.Add(value.Place, $"nodes must be {Expected}, but is {(value is YamlList ? "empty" : value)}");
            return options;
        }

        List<(WorkerAddress Node, Place Place)> nodes = [];
        foreach (YamlValue item in list.Items)
        {
            if (item is YamlMap map)
                nodes.Add((Keys.Read(new("", "", 0) { Source = map.Place.ToString() }, map, "", errors), map.Place));
            else
                errors.Add(item.Place, $"a worker must be a map such as {Example}, but is {item}");
        }

        CheckUnique(nodes, errors);
        return options with { Workers = [.. nodes.Select(pair => pair.Node)] };
    }

    public override void Check(DpwaOptions options, string name, ErrorList errors)
    {
        if (options.Workers.Count == 0 && options.Discovery is null)
            errors.Add(default, "nodes is empty; list every worker");
        for (int i = 0; i < options.Workers.Count; i++)
            Keys.Check(options.Workers[i], $"nodes[{i}].", errors);
        CheckUnique(options.Workers.Select(node => (node, default(Place))), errors);
    }

    public override string? Write(DpwaOptions options) => options is { Discovery: not null, Workers.Count: 0 }
        ? null
        : $"[{string.Join(", ", options.Workers.Select(node => $"{{{string.Join(", ", Keys.Write(node))}}}"))}]";

    private static string? NameFault(string name) => RemovedWords.AdviceForName(name) ?? TextRules.Name(name);

    private static void CheckUnique(IEnumerable<(WorkerAddress Node, Place Place)> nodes, ErrorList errors)
    {
        var names = new HashSet<string>(StringComparer.Ordinal);
        var addresses = new Dictionary<string, string>(StringComparer.OrdinalIgnoreCase);
        foreach ((WorkerAddress node, Place place) in nodes)
        {
            if (node is { Name.Length: > 0 } && !names.Add(node.Name))
                errors.Add(place, $"two workers are named {Words.Quote(node.Name)}");
            if (node is { Name: not null, Host.Length: > 0, Port: > 0 } && !addresses.TryAdd(node.Address, node.Name))
                errors.Add(place, $"{Words.Quote(node.Name)} has the same host and port as {Words.Quote(addresses[node.Address])}");
        }
    }
}
