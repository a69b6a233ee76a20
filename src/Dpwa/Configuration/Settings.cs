namespace Dpwa.Configuration;

/// <summary>
/// All keys of the configuration, in the order of the documentation. A new key needs its line here and its property in
/// <see cref="DpwaOptions"/>; the reader, the validation, error messages and docs/reference/configuration.md follow.
/// </summary>
internal static class Settings
{
    // The deadline is ten timeouts by default, and .NET's timers end at 49 days.
    private const double DayInMs = 24 * 60 * 60 * 1000;

    public static SettingTable<DpwaOptions> Table { get; } = new(
        new WorkersSetting { Default = "from `--workers`, a token or a launcher", More = "#workers" },
        new MapSetting<DpwaOptions, DiscoveryOptions>(
            "discovery", "{gossip: WORKERS} or {folder: PATH}",
            new(
                new NumberSetting<DiscoveryOptions>(
                    "gossip", 1, WorkerNames.MaxWorkers, o => o.Gossip, (o, v) => o with { Gossip = (int)v })
                {
                    IsWhole = true,
                },
                new ListSetting<DiscoveryOptions>("seeds", o => o.Seeds, (o, v) => o with { Seeds = v }, HostAndPort.FaultOf),
                new TextSetting<DiscoveryOptions>("folder", o => o.Folder, (o, v) => o with { Folder = v }, TextRules.NotEmpty)),
            new(), o => o.Discovery, (o, v) => o with { Discovery = v },
            "How workers find each other at run time, if you cannot list them in advance.")
        { Default = "none", More = "#discovery" },
        new WordSetting("method", GossipMethods.Names, o => o.Method, (o, v) => o with { Method = v },
            "The averaging algorithm. `auto` means `sparse`, or `ad-psgd` for a model below 50 MB on one machine.")
        { Default = "`auto`", More = "../concepts/methods.md#methods" },
        new NumberSetting<DpwaOptions>("lr_factor", 0.01, 100, o => o.LearningRateFactor, (o, v) => o with { LearningRateFactor = v },
            "The factor of the learning rate. Above 1, it is reached after 20 % of the run.")
        { Default = "depends on the workers", More = "../concepts/recipes.md#the-learning-rate" },
        new NumberSetting<DpwaOptions>("fetch_probability", 0, 1, o => o.FetchProbability, (o, v) => o with { FetchProbability = v },
            "The probability that a step starts an exchange."),
        new NumberSetting<DpwaOptions>("exchange_every", 1, int.MaxValue, o => o.ExchangeEvery, (o, v) => o with { ExchangeEvery = (int)v },
            "Exchange only every n steps, and train locally in between.")
        { IsWhole = true },
        new NumberSetting<DpwaOptions>("timeout_ms", 1, DayInMs, o => o.Timeout.TotalMilliseconds, (o, v) => o with { Timeout = Time(v) },
            "The timeout for a single network operation, in milliseconds.")
        { Unit = Unit.Milliseconds, More = "#timeouts" },
        new NumberSetting<DpwaOptions>(
            "exchange_deadline_ms", 1, 10 * DayInMs,
            o => o.ExchangeDeadline?.TotalMilliseconds, (o, v) => o with { ExchangeDeadline = Time(v) },
            "The timeout for a whole exchange, including retries with other peers, in milliseconds.")
        {
            Unit = Unit.Milliseconds,
            Default = "10 × `timeout_ms` or more",
            More = "#timeouts",
        },
        new NumberSetting<DpwaOptions>(
            "outage_timeout_ms", 0, DayInMs, o => o.OutageTimeout.TotalMilliseconds, (o, v) => o with { OutageTimeout = Time(v) },
            "How long the final merge and model transfers wait for a peer that has fallen silent, in milliseconds.")
        { Unit = Unit.Milliseconds, More = "../concepts/reliability.md#network-outages" },
        new EnumSetting<TransportChoice>(
            "transport", ["auto", "tcp", "shared_memory"], o => o.Transport, (o, v) => o with { Transport = v },
            "How parameters are transferred. `auto` uses shared memory within a machine and TCP otherwise.")
        { More = "#transport" },
        new NumberSetting<DpwaOptions>("max_upload", 0.001, 1e6, o => o.MaxUpload, (o, v) => o with { MaxUpload = v },
            "The maximum rate at which a worker sends, in Mbit/s.")
        { Unit = Unit.MegabitsPerSecond, Default = "no limit", More = "#limit-the-traffic" },
        new EnumSetting<BootstrapSource>("bootstrap", ["none", "peer", "first"], o => o.Bootstrap, (o, v) => o with { Bootstrap = v },
            "With `peer`, a worker that joins late copies a peer's model. With `first`, all workers also start from the weights of rank 0.")
        { Default = "`peer`; with `dpwa.Training`, `first`", More = "../concepts/decisions.md#state-transfer" },
        new EnumSetting<FinalModelScope>("final_model", ["auto", "saver", "all"], o => o.FinalModel, (o, v) => o with { FinalModel = v },
            "Which workers get the final model with sparse gossip. `auto` means `saver` with shared data, and `all` otherwise.")
        { More = "../concepts/run.md#which-workers-get-the-final-model" },
        new MapSetting<DpwaOptions, PolicyOptions>(
            "policies", "a map such as {outlier_filter: off}",
            new(
                Switch("outlier_filter", o => o.OutlierFilter, (o, v) => o with { OutlierFilter = v }),
                Switch("non_iid_detection", o => o.NonIidDetection, (o, v) => o with { NonIidDetection = v }),
                Switch("wait_for_exchange", o => o.WaitForExchange, (o, v) => o with { WaitForExchange = v }),
                Switch("load_isolation", o => o.LoadIsolation, (o, v) => o with { LoadIsolation = v }),
                Switch("nan_recovery", o => o.NanRecovery, (o, v) => o with { NanRecovery = v }),
                Switch("stall_detection", o => o.StallDetection, (o, v) => o with { StallDetection = v }),
                Switch("repeat_lost_samples", o => o.RepeatLostSamples, (o, v) => o with { RepeatLostSamples = v }),
                Switch("keep_old_gaps", o => o.KeepOldGaps, (o, v) => o with { KeepOldGaps = v }),
                Switch("experiment_check", o => o.ExperimentCheck, (o, v) => o with { ExperimentCheck = v }),
                Switch("data_check", o => o.DataCheck, (o, v) => o with { DataCheck = v }),
                Switch("async_staging", o => o.AsyncStaging, (o, v) => o with { AsyncStaging = v }),
                Switch("parallel_visits", o => o.ParallelVisits, (o, v) => o with { ParallelVisits = v })),
            new(), o => o.Policies, (o, v) => o with { Policies = v },
            "Turns individual automatic decisions on or off.")
        { Default = "all on", More = "../concepts/decisions.md" },
        new MapSetting<DpwaOptions, ClusterKeySource>(
            "cluster_key", "{file: PATH} or {environment: VARIABLE}",
            new(
                new TextSetting<ClusterKeySource>("file", o => o.File, (o, v) => o with { File = v }, TextRules.NotEmpty),
                new TextSetting<ClusterKeySource>(
                    "environment", o => o.Environment, (o, v) => o with { Environment = v }, TextRules.NotEmpty)),
            new(), o => o.ClusterKey, (o, v) => o with { ClusterKey = v },
            "A secret key that all workers share, instead of your own. All connections are then encrypted, also within a machine.")
        { IsSecret = true, Default = "`~/.dpwa.key`", More = "../guides/encryption.md" },
        new MapSetting<DpwaOptions, TlsOptions>(
            "tls", "a folder of certificates, or {authority: PATH, certificate: PATH, key: PATH}",
            new(
                TlsFile("authority", o => o.Authority, (o, v) => o with { Authority = v }),
                TlsFile("certificate", o => o.Certificate, (o, v) => o with { Certificate = v }),
                TlsFile("key", o => o.Key, (o, v) => o with { Key = v })),
            new("", "", ""), o => o.Tls, (o, v) => o with { Tls = v },
            "Encrypts all connections, using a certificate for each worker.")
        {
            Default = "none",
            More = "../guides/encryption.md",
            Short = (o, folder) => folder.Length == 0 ? null : o with { Tls = TlsOptions.Folder(folder) },
        },
        new SwitchSetting<DpwaOptions>("trusted_network", o => o.TrustedNetwork, (o, v) => o with { TrustedNetwork = v },
            "With `on`, workers use no key, so anyone who can connect to one can read and modify the model.")
        { More = "../guides/encryption.md#turn-it-off" },
        new TextSetting<DpwaOptions>(
            "cluster", o => o.Cluster, (o, v) => o with { Cluster = v }, text => text.Length == 0 ? null : TextRules.Name(text),
            "A name for this group of workers. Connections from workers with a different name are rejected.")
        { Default = "empty" },
        new TextSetting<DpwaOptions>("run", o => o.Run, (o, v) => o with { Run = v }, TextRules.Run,
            "A name for this experiment, if several share a token. `dpwa run --run` sets it.")
        { Default = "empty", More = "../guides/spot.md#several-experiments" },
        new NumberSetting<DpwaOptions>("seed", int.MinValue, int.MaxValue, o => o.Seed, (o, v) => o with { Seed = (int)v },
            "The seed for random choices such as peer selection.")
        { IsWhole = true, Default = "random" },
        new NumberSetting<DpwaOptions>("max_serves", 1, int.MaxValue, o => o.MaxServes, (o, v) => o with { MaxServes = (int)v },
            "The maximum number of concurrent downloads from one worker. Clients that are not its peers can use only half of them.")
        { IsWhole = true },
        new NumberSetting<DpwaOptions>(
            "max_connections", 1, int.MaxValue, o => o.MaxConnections, (o, v) => o with { MaxConnections = (int)v },
            "The maximum number of incoming connections. Beyond it, the connection that has been idle longest is closed.")
        { IsWhole = true },
        new WordSetting("interpolation", ["constant", "clock", "loss"], o => o.Interpolation, (o, v) => o with { Interpolation = v },
            "How the method `dpwa` computes the mixing factor.")
        { More = "../concepts/methods.md#dpwa" },
        new MapSetting<DpwaOptions, DpwaOptions>(
            "constant", "a map such as {value: 0.5}",
            new(new NumberSetting<DpwaOptions>("value", 0, 1, o => o.ConstantValue, (o, v) => o with { ConstantValue = v })),
            new(), o => o, (_, v) => v,
            "The mixing factor for `interpolation: constant`, from 0 to 1.")
        {
            // The Python library's sample writes 0 for "no settings". With the constant method, that would look like a factor.
            Short = (o, text) => text == "0" && o.Interpolation != "constant" ? o : null,
        },
        WithoutSettings("clock"),
        WithoutSettings("loss"),
        new NumberSetting<DpwaOptions>(
            "divergence_threshold", 0, double.MaxValue, o => o.DivergenceThreshold, (o, v) => o with { DivergenceThreshold = v },
            "With the method `dpwa`, a loss below this threshold scales the mixing factor by loss ÷ threshold. 0 disables this."));

    /// <summary>Returns the options as a file that contains every key.</summary>
    public static string Write(DpwaOptions options) => string.Concat(Table.Write(options).Select(line => line + "\n"));

    private static SwitchSetting<PolicyOptions> Switch(
        string key, Func<PolicyOptions, bool> get, Func<PolicyOptions, bool, PolicyOptions> set) => new(key, get, set);

    private static TextSetting<TlsOptions> TlsFile(string key, Func<TlsOptions, string?> get, Func<TlsOptions, string, TlsOptions> set) =>
        new(key, tls => get(tls) ?? "", set, TextRules.NotEmpty) { IsRequired = true };

    private static MapSetting<DpwaOptions, DpwaOptions> WithoutSettings(string key) =>
        new(key, "empty", new(), new(), _ => null, (o, _) => o, meaning: "")
        {
            IsHidden = true,
            Short = (o, text) => text == "0" ? o : null,
        };

    // TimeSpan.FromMilliseconds truncates to ticks, so a value would not survive writing and reading.
    private static TimeSpan Time(double milliseconds) => TimeSpan.FromTicks((long)Math.Round(milliseconds * TimeSpan.TicksPerMillisecond));
}
