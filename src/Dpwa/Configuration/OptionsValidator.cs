namespace Dpwa.Configuration;

/// <summary>Checks options that were set in code, by the same rules as a file, and settings that cannot be combined.</summary>
internal static class OptionsValidator
{
    /// <summary>A transfer must move 4 KiB within a timeout, and several can run at a time.</summary>
    private const int MinBytesPerTimeout = 16 * 1024;

    public static void ThrowIfInvalid(DpwaOptions options)
    {
        ArgumentNullException.ThrowIfNull(options);
        var errors = new ErrorList();
        (string Name, object? Value)[] values =
        [
            (nameof(options.Workers), options.Workers), (nameof(options.Interpolation), options.Interpolation),
            (nameof(options.Cluster), options.Cluster), (nameof(options.Method), options.Method),
            (nameof(options.Policies), options.Policies), (nameof(options.Run), options.Run),
            (nameof(options.LoggerFactory), options.LoggerFactory), (nameof(options.TimeProvider), options.TimeProvider),
            .. (options.Workers ?? []).Select(worker => ("a worker", (object?)worker)),
        ];
        foreach ((string name, _) in values.Where(v => v.Value is null))
            errors.Add(default, $"{name} must not be null");
        errors.ThrowIfAny();

        Settings.Table.Check(options, "", errors);
        if (options.Ranks is < 1 or > DpwaOptions.MaxRanks)
            errors.Add(default, $"{nameof(options.Ranks)} must be from 1 to {DpwaOptions.MaxRanks}, not {options.Ranks}");
        errors.ThrowIfAny();

        foreach ((_, string message) in Conflicts(options))
            errors.Add(default, message);
        errors.ThrowIfAny();
    }

    /// <summary>Returns the settings that cannot be combined: the key to change, and the reason.</summary>
    public static IEnumerable<(string Key, string Message)> Conflicts(DpwaOptions o)
    {
        if (o.ExchangeDeadline < o.Timeout)
            yield return ("exchange_deadline_ms", $"exchange_deadline_ms must be at least timeout_ms: {o.Timeout.TotalMilliseconds}");

        if (o.MaxUploadBytesPerSecond * o.Timeout.TotalSeconds < MinBytesPerTimeout)
            yield return ("max_upload", $"at this max_upload, transfers would time out; raise timeout_ms to {MinTimeoutFor(o):0} or more");
        foreach ((string, string) conflict in GossipMethods.Conflicts(o))
            yield return conflict;
        if (o.Discovery is { } discovery && (discovery.Gossip is null) == (discovery.Folder is null))
            yield return ("discovery", "discovery needs exactly one of gossip and folder");
        if (o.Discovery is { Gossip: null, Seeds.Count: > 0 })
            yield return ("discovery", "discovery.seeds requires discovery.gossip");
        if (o.Discovery?.Gossip is { } workers
            && o.Workers.FirstOrDefault(worker => WorkerNames.IndexOf(worker.Name, workers) is null) is { } other)
            yield return ("workers", $"with 'gossip: {workers}', the workers are named w1 to w{workers}, not {Words.Quote(other.Name)}");
        if (o.ClusterKey is { } key && (key.File is null) == (key.Environment is null))
            yield return ("cluster_key", "cluster_key needs exactly one of file and environment");
        if (o is { Tls: not null, ClusterKey: not null })
            yield return ("cluster_key", "tls and cluster_key cannot be combined; remove one of them");
        if (o.Workers.Any(worker => worker.Name == WorkerAddress.Operator))
            yield return ("workers", $"no worker may be named '{WorkerAddress.Operator}', because 'dpwa check' uses that name; rename it");
    }

    public static WorkerAddress FindWorker(DpwaOptions options, string name)
    {
        ArgumentNullException.ThrowIfNull(name);
        if (options.Workers.FirstOrDefault(n => n.Name == name) is { } found)
            return found;

        string[] names = [.. options.Workers.Select(n => n.Name)];
        string nearest = Words.Nearest(name, names) is { } near ? $"; did you mean {Words.Quote(near)}?" : "";
        string known = names.Length == 0 ? "there are no workers" : $"the workers are {Words.List(names)}";
        throw ErrorList.Fatal(new(options.Source, 0, 0), $"no worker is named {Words.Quote(name)}{nearest} ({known})");
    }

    private static double MinTimeoutFor(DpwaOptions o) => Math.Ceiling(1000 * MinBytesPerTimeout / o.MaxUploadBytesPerSecond!.Value);
}
