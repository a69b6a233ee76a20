using Dpwa.Configuration.Launchers;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace Dpwa;

/// <summary>
/// Specifies whether a worker copies a peer's model (state transfer) when its own is far behind, for example after joining
/// late.
/// </summary>
public enum BootstrapSource
{
    /// <summary>The worker never copies a model automatically. It averages with the peer, however far behind it is.</summary>
    None,

    /// <summary>The worker replaces its model with the peer's. This is the default.</summary>
    Peer,

    /// <summary>
    /// Like <see cref="Peer"/>. In addition, workers that start together with different weights copy the first worker's
    /// weights.
    /// </summary>
    First,
}

/// <summary>Specifies how parameters are transferred between workers.</summary>
public enum TransportChoice
{
    /// <summary>
    /// Shared memory between workers on the same host if both allow it, TCP otherwise. This is the default.
    /// </summary>
    Auto,

    /// <summary>TCP only.</summary>
    Tcp,

    /// <summary>Shared memory only. Exchanges fail with peers whose memory is not accessible, such as those on other hosts.</summary>
    SharedMemory,
}

/// <summary>The configuration of a run: its workers, the gossip method, timeouts and encryption.</summary>
/// <remarks>
/// Most properties correspond to a key of <c>dpwa.yaml</c>, which their descriptions give in parentheses, and have the same
/// default. Options are immutable: use a <c>with</c> expression to change them. To reproduce the original dpwa library, set
/// <see cref="Method"/> to <c>dpwa</c>.
/// </remarks>
/// <example>
/// Load a file and override a setting, or list the workers in code:
/// <code>
/// DpwaOptions loaded = DpwaOptions.Load("dpwa.yaml") with { ExchangeEvery = 10 };
///
/// var options = new DpwaOptions
/// {
///     Workers = [new("w1", "10.0.0.1", 23700), new("w2", "10.0.0.2", 23700)],
/// };
/// using var dpwa = new DpwaConnection("w1", options);
/// </code>
/// </example>
public sealed record DpwaOptions
{
    /// <summary>The maximum of <see cref="Ranks"/>.</summary>
    internal const int MaxRanks = 1 << 20;

    /// <summary>The workers, in rank order (<c>workers</c>). The order must be the same on all machines. The list is copied.</summary>
    public IReadOnlyList<WorkerAddress> Workers
    {
        get;

        // Validate reports null, together with all other errors.
        init => field = value is null ? null! : Configuration.ValueList<WorkerAddress>.Of(value);
    } = Configuration.ValueList<WorkerAddress>.Empty;

    /// <summary>
    /// Specifies how workers discover each other at run time (<c>discovery</c>). The default is null, which means that
    /// <see cref="Workers"/> lists all of them.
    /// </summary>
    public DiscoveryOptions? Discovery { get; init; }

    /// <summary>The probability, from 0 to 1, that a step starts an exchange (<c>fetch_probability</c>). The default is 1.</summary>
    public double FetchProbability { get; init; } = 1;

    /// <summary>
    /// The timeout of one network operation, such as connecting or transferring the next 4 KiB (<c>timeout_ms</c>). The
    /// default is 2.5 seconds.
    /// </summary>
    /// <remarks>A peer is considered dead after 2.4 times this timeout without a heartbeat.</remarks>
    public TimeSpan Timeout { get; init; } = TimeSpan.FromMilliseconds(2500);

    /// <summary>
    /// The timeout of a whole exchange, including retries with other peers (<c>exchange_deadline_ms</c>). The default is
    /// null, which derives it from the model size; see <see cref="DeadlineFor"/>.
    /// </summary>
    public TimeSpan? ExchangeDeadline { get; init; }

    /// <summary>
    /// How long the final merge and model transfers wait for a peer that has fallen silent without exiting, as in a network outage
    /// (<c>outage_timeout_ms</c>). The default is three minutes. With zero, a silent peer counts as dead, and sparse gossip keeps no
    /// updates for it. Training never waits.
    /// </summary>
    public TimeSpan OutageTimeout { get; init; } = TimeSpan.FromMinutes(3);

    /// <summary>
    /// Specifies how the method <c>dpwa</c> computes the mixing factor (<c>interpolation</c>): <c>constant</c> (the
    /// default) uses <see cref="ConstantValue"/>, <c>clock</c> favors the model with more steps, and <c>loss</c> favors the
    /// model with the lower loss.
    /// </summary>
    public string Interpolation { get; init; } = "constant";

    /// <summary>
    /// The mixing factor, from 0 to 1, when <see cref="Interpolation"/> is <c>constant</c> (<c>constant: {value}</c>). The
    /// default is 0.5.
    /// </summary>
    public double ConstantValue { get; init; } = 0.5;

    /// <summary>
    /// The loss below which the method <c>dpwa</c> multiplies the mixing factor by loss ÷ threshold
    /// (<c>divergence_threshold</c>). The default is 0, which disables the scaling.
    /// </summary>
    public double DivergenceThreshold { get; init; }

    /// <summary>
    /// The gossip method (<c>method</c>): <c>auto</c> (default), <c>ad-psgd</c>, <c>sparse</c>, <c>gosgd</c> or <c>dpwa</c>.
    /// On several machines, <c>auto</c> means <c>sparse</c>. On one machine, it means <c>ad-psgd</c> for a model below 50 MB.
    /// </summary>
    public string Method { get; init; } = GossipMethods.Auto;

    /// <summary>
    /// Creates a method of your own, which runs in place of <see cref="Method"/>. It is called once for each worker. The default is null.
    /// </summary>
    public Func<OneWayMethod>? CustomMethod { get; init; }

    /// <summary>
    /// The number of steps from one exchange to the next (<c>exchange_every</c>). The steps in between are local. The
    /// default is 1.
    /// </summary>
    public int ExchangeEvery { get; init; } = 1;

    /// <summary>
    /// Specifies how parameters are transferred (<c>transport</c>). Control messages always use TCP. The default is
    /// <see cref="TransportChoice.Auto"/>.
    /// </summary>
    public TransportChoice Transport { get; init; }

    /// <summary>
    /// The maximum rate at which this worker sends, in Mbit/s and to all peers together (<c>max_upload</c>). The default is null, which
    /// means no limit. Transfers through shared memory do not count.
    /// </summary>
    public double? MaxUpload { get; init; }

    /// <summary>
    /// The factor of the learning rate, from 0.01 to 100 (<c>lr_factor</c>). A factor above 1 rises from 1 over the first 20 % of the run.
    /// The default is null, with which it depends on the workers and the slope of the loss; see docs/concepts/recipes.md.
    /// </summary>
    public double? LearningRateFactor { get; init; }

    /// <summary>
    /// The name of the cluster (<c>cluster</c>). Peers with a different cluster name are rejected. The default is empty.
    /// </summary>
    public string Cluster { get; init; } = "";

    /// <summary>
    /// The name of the run (<c>run</c>), for experiments that share a cluster's key and its relay. Peers with a different name are
    /// rejected. It has up to 64 ASCII letters, digits, dots, dashes and underscores. The default is empty.
    /// </summary>
    public string Run { get; init; } = "";

    /// <summary>
    /// The maximum number of peers that can download this worker's parameters at the same time (<c>max_serves</c>).
    /// Additional requests are rejected as busy, and those peers try another worker. The default is 16.
    /// </summary>
    public int MaxServes { get; init; } = 16;

    /// <summary>
    /// Specifies whether a worker copies the model of a peer that has trained much longer, for example after a restart
    /// (<c>bootstrap</c>). The default is <see cref="BootstrapSource.Peer"/>.
    /// </summary>
    public BootstrapSource Bootstrap { get; init; } = BootstrapSource.Peer;

    /// <summary>
    /// Specifies which workers get the final model with sparse gossip (<c>final_model</c>). With other methods, all do. The default is
    /// <see cref="FinalModelScope.Auto"/>.
    /// </summary>
    public FinalModelScope FinalModel { get; init; }

    /// <summary>Enables or disables the worker's automatic decisions (<c>policies</c>). All are enabled by default.</summary>
    public PolicyOptions Policies { get; init; } = new();

    /// <summary>The maximum number of incoming connections (<c>max_connections</c>). The default is 256.</summary>
    /// <remarks>
    /// At the limit, the connection that has been idle longest is closed. A peer's connection is closed only to make room
    /// for another peer. Connections that have not sent a request yet are counted separately, with the same limit.
    /// </remarks>
    public int MaxConnections { get; init; } = 256;

    /// <summary>The certificate files for mutual TLS (<c>tls</c>), or null.</summary>
    public TlsOptions? Tls { get; init; }

    /// <summary>
    /// The source of a shared secret from which each worker derives its certificate for mutual TLS (<c>cluster_key</c>), or
    /// null. It cannot be combined with <see cref="Tls"/>. Without both, workers use the user's own key: the variable
    /// <c>DPWA_CLUSTER_KEY</c>, or else the file <c>~/.dpwa.key</c>, which is created at first use.
    /// </summary>
    public ClusterKeySource? ClusterKey { get; init; }

    /// <summary>
    /// true to use no key and no encryption (<c>trusted_network</c>), so that anyone who can connect to a worker can read and modify the
    /// model. The default is false. A token, <see cref="ClusterKey"/> and <see cref="Tls"/> take precedence.
    /// </summary>
    public bool TrustedNetwork { get; init; }

    /// <summary>
    /// The seed for the worker's random choices, such as peer selection (<c>seed</c>). The default is null, which uses a
    /// random seed. Dpwa does not use the random state of your framework.
    /// </summary>
    public int? Seed { get; init; }

    /// <summary>
    /// The number of processes or GPUs that compute each of this worker's steps together, as in an island. The default is
    /// 1. The configuration file has no key for it, because it can differ between workers. See
    /// <see cref="DpwaConnection.RelativeSize"/>.
    /// </summary>
    public int Ranks { get; init; } = 1;

    /// <summary>
    /// A custom rule for peer selection and the mixing factor. The default is null, which selects a random peer
    /// and uses <see cref="Interpolation"/>.
    /// </summary>
    public GossipRule? Rule { get; init; }

    /// <summary>The factory for the worker's loggers. By default, only important messages are written, to standard error.</summary>
    public ILoggerFactory LoggerFactory { get; init; } = NullLoggerFactory.Instance;

    /// <summary>
    /// The source of time for timeouts and staleness. The default is the system clock, for which Dpwa uses its own timers
    /// so that a busy thread pool cannot delay them.
    /// </summary>
    public TimeProvider TimeProvider { get; init; } = TimeProvider.System;

    /// <summary>The file that the options were loaded from, or null.</summary>
    public string? Source { get; init; }

    /// <summary><see cref="MaxUpload"/> in bytes per second.</summary>
    internal double? MaxUploadBytesPerSecond => MaxUpload * 1e6 / 8;

    /// <summary>The names of the cluster and of the run, which every message carries as a hash.</summary>
    internal string Scope => Run is "" ? Cluster : $"{Cluster}-{Run}";

    /// <summary>The rank of a process that has joined with a token and without a launcher; otherwise, null.</summary>
    internal HeldRank? HeldRank { get; init; }

    /// <summary>Whether the run has a token. Its <see cref="Scope"/> then belongs to no other experiment.</summary>
    internal bool HasToken => Discovery is { Seeds.Count: > 0 };

    /// <summary>Returns the exchange deadline for a model of a given size.</summary>
    /// <param name="bytes">The size of the model in bytes.</param>
    /// <returns>
    /// <see cref="ExchangeDeadline"/> if it is set. Otherwise, ten times <see cref="Timeout"/> or twice the time to send
    /// the model at 100 Mbit/s or a lower <see cref="MaxUpload"/>, whichever is longer.
    /// </returns>
    public TimeSpan DeadlineFor(long bytes)
    {
        double slowLink = Math.Min(12.5e6, MaxUploadBytesPerSecond ?? double.PositiveInfinity);
        var size = TimeSpan.FromSeconds(2 * bytes / slowLink);
        TimeSpan operations = 10 * Timeout;
        return ExchangeDeadline ?? (size > operations ? size : operations);
    }

    /// <summary>Loads options from a YAML file. Configuration files of the original dpwa library are supported too.</summary>
    /// <remarks>In a worker of <c>dpwa run</c>, its options, such as <c>--method</c>, override the file.</remarks>
    /// <exception cref="DpwaConfigurationException">The file does not exist or is invalid. The exception lists every
    /// error with its line and column.</exception>
    public static DpwaOptions Load(string path) =>
        SettingOverrides.Read(new LaunchEnvironment()).ApplyTo(Configuration.ConfigurationReader.Load(path));

    /// <summary>Parses options from YAML text. The options of <c>dpwa run</c> override it, as in <see cref="Load"/>.</summary>
    /// <exception cref="DpwaConfigurationException">The text is invalid. The exception lists every error with its line
    /// and column.</exception>
    public static DpwaOptions Parse(string yaml) =>
        SettingOverrides.Read(new LaunchEnvironment()).ApplyTo(Configuration.ConfigurationReader.Parse(yaml, file: null));

    /// <summary>Validates the options. The constructors of <see cref="DpwaConnection"/> call this method too.</summary>
    /// <exception cref="DpwaConfigurationException">The options are invalid. The exception lists every
    /// error.</exception>
    internal void Validate() => Configuration.OptionsValidator.ThrowIfInvalid(this);

    /// <summary>Returns the worker with this name.</summary>
    /// <exception cref="DpwaConfigurationException">No worker has this name. The message lists the names.</exception>
    internal WorkerAddress Worker(string name) => Configuration.OptionsValidator.FindWorker(this, name);

    /// <summary>Resolves a path in these options relative to the folder of the configuration file.</summary>
    internal string Locate(string path) =>
        Source is { } source && Path.GetDirectoryName(source) is { Length: > 0 } folder ? Path.Combine(folder, path) : path;

    /// <summary>Returns the position of a worker in <see cref="Workers"/>, which is the same on every machine.</summary>
    /// <exception cref="DpwaConfigurationException">No worker has this name.</exception>
    internal int IndexOf(string name)
    {
        WorkerAddress worker = Worker(name);
        return Workers.TakeWhile(other => other.Name != worker.Name).Count();
    }
}
