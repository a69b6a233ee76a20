using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace Dpwa;

/// <summary>The choice of a worker whose peer has trained much longer.</summary>
public enum BootstrapSource
{
    /// <summary>It averages with the peer, as always.</summary>
    None,

    /// <summary>It takes over the peer's model. This is the default.</summary>
    Peer,

    /// <summary>
    /// The same, and workers that start together from different weights take over those of the first worker when they meet, as with
    /// PyTorch's DistributedDataParallel.
    /// </summary>
    First,
}

/// <summary>How parameters travel to a peer that fetches them.</summary>
public enum TransportChoice
{
    /// <summary>
    /// Shared memory between workers on the same host if both allow it, TCP otherwise. This is the default.
    /// </summary>
    Auto,

    /// <summary>TCP only.</summary>
    Tcp,

    /// <summary>Shared memory only. An exchange with a peer that cannot be read that way fails.</summary>
    SharedMemory,
}

/// <summary>
/// The configuration of a cluster. The defaults are those of a configuration file. For the exchange of the Python library
/// dpwa, set <see cref="Method"/> to <c>dpwa</c>.
/// </summary>
public sealed record DpwaOptions
{
    /// <summary>The maximum of <see cref="Ranks"/>.</summary>
    internal const int MaxRanks = 1 << 20;

    private readonly Configuration.Overridable<double> _fetchProbability = new(1);

    /// <summary>The workers, in the same order on all machines (<c>nodes</c>). The list is copied.</summary>
    public IReadOnlyList<WorkerAddress> Workers
    {
        get;

        // Validate reports null, together with all other errors.
        init => field = value is null ? null! : Configuration.ValueList<WorkerAddress>.Of(value);
    } = Configuration.ValueList<WorkerAddress>.Empty;

    /// <summary>
    /// How workers find each other at run time (<c>members</c>). Null: <see cref="Workers"/> is the list of all workers.
    /// </summary>
    public DiscoveryOptions? Discovery { get; init; }

    /// <summary>
    /// The probability, in [0, 1], that a step starts an exchange (<c>fetch_probability</c>, default 1; with the method
    /// <c>gosgd</c> 0.5).
    /// </summary>
    public double FetchProbability { get => _fetchProbability.Value; init => _fetchProbability = new(value, IsExplicit: true); }

    /// <summary>
    /// The timeout of one network operation, in which 64 KiB must be transferred (<c>timeout_ms</c>, default 2500 ms).
    /// For a peer that has answered before, the worker waits only as long as that peer usually needs, plus a margin
    /// (<see cref="PeerStatus.Latency"/>).
    /// </summary>
    public TimeSpan Timeout { get; init; } = TimeSpan.FromMilliseconds(2500);

    /// <summary>
    /// The timeout of a whole exchange, including all peers that are tried (<c>exchange_deadline_ms</c>). Null: depends
    /// on the size of the model, see <see cref="DeadlineFor"/>.
    /// </summary>
    public TimeSpan? ExchangeDeadline { get; init; }

    /// <summary>
    /// How the mixing factor is computed: <c>constant</c>, <c>clock</c> or <c>loss</c> (<c>interpolation</c>, default
    /// constant).
    /// </summary>
    public string Interpolation { get; init; } = "constant";

    /// <summary>The mixing factor of the constant method, in [0, 1] (<c>constant: {value}</c>, default 0.5).</summary>
    public double ConstantValue { get; init; } = 0.5;

    /// <summary>
    /// While the loss is below this threshold, the mixing factor is multiplied by loss ÷ threshold
    /// (<c>divergence_threshold</c>, default 0: off).
    /// </summary>
    public double DivergenceThreshold { get; init; }

    /// <summary>
    /// One of <see cref="GossipMethods.Names"/> (<c>method</c>, default <c>ad-psgd</c>). It determines <see cref="Exchange"/>
    /// and the default of <see cref="FetchProbability"/>.
    /// </summary>
    public string Method
    {
        get;
        init
        {
            field = value;
            _fetchProbability = _fetchProbability.OrDefault(GossipMethods.SettingsOf(value).FetchProbability);
        }
    } = "ad-psgd";

    /// <summary>The kind of exchange that the <see cref="Method"/> uses.</summary>
    public ExchangeKind Exchange => GossipMethods.SettingsOf(Method).Exchange;

    /// <summary>The peers that a worker exchanges with (<c>topology</c>, default random).</summary>
    public Topology Topology { get; init; }

    /// <summary>
    /// The number of steps from one exchange to the next (<c>exchange_every</c>, default 1). Steps in between are local
    /// and publish nothing.
    /// </summary>
    public int ExchangeEvery { get; init; } = 1;

    /// <summary>How parameters travel (<c>transport</c>, default auto). Connections always use TCP.</summary>
    public TransportChoice Transport { get; init; }

    /// <summary>
    /// How two workers send each other float32 models over a network in gossip averaging (<c>codec</c>, default auto).
    /// </summary>
    public PayloadCodec Codec { get; init; }

    /// <summary>
    /// The name of the cluster (<c>cluster</c>, default empty). Workers of other clusters are rejected.
    /// </summary>
    public string Cluster { get; init; } = "";

    /// <summary>
    /// The maximum number of peers that this worker sends parameters to at a time (<c>max_serves</c>, default 16).
    /// Further peers are told that it is busy, and ask another one.
    /// </summary>
    public int MaxServes { get; init; } = 16;

    /// <summary>
    /// The response of a worker when a peer has trained much longer, for example after a restart: take over the peer's model, or
    /// average with it (<c>bootstrap</c>, default peer).
    /// </summary>
    public BootstrapSource Bootstrap { get; init; } = BootstrapSource.Peer;

    /// <summary>The switches for the worker's own decisions (<c>policies</c>). All are on by default.</summary>
    public PolicyOptions Policies { get; init; } = new();

    /// <summary>
    /// The factor, from 1 to 5, by which the outer optimizer multiplies averaged progress (<c>outer_gain</c>), as DiLoCo does (arXiv
    /// 2311.08105). The default is null: the smallest of 1.5·√N, 1.2·H^0.4 and 4, if N live workers average each value once in H steps.
    /// See <see cref="PolicyOptions.OuterOptimizer"/>.
    /// </summary>
    public double? OuterGain { get; init; }

    /// <summary>
    /// The maximum number of incoming connections (<c>max_connections</c>, default 256), and of connections that have
    /// not sent a request yet. At the limit, the connection that has been idle longest is closed; a peer's connection
    /// is closed only for another peer's.
    /// </summary>
    public int MaxConnections { get; init; } = 256;

    /// <summary>Mutual TLS with certificate files (<c>tls</c>). Null: none.</summary>
    public TlsOptions? Tls { get; init; }

    /// <summary>
    /// Mutual TLS with certificates that each worker derives from a shared secret (<c>cluster_key</c>). Null: none.
    /// </summary>
    public ClusterKeySource? ClusterKey { get; init; }

    /// <summary>
    /// The seed of this worker's random draws (<c>seed</c>). Null: a random one. The process-wide random state is never used.
    /// </summary>
    public int? Seed { get; init; }

    /// <summary>
    /// The size of this worker: the number of processes or GPUs that compute each of its steps together (default 1). It has no key in
    /// the configuration file, because workers may differ in it. See <see cref="DpwaConnection.RelativeSize"/>.
    /// </summary>
    public int Ranks { get; init; } = 1;

    /// <summary>Your own gossip algorithm. Null: the one of the configuration.</summary>
    public GossipRule? Rule { get; init; }

    /// <summary>
    /// Creates the loggers; by default nothing is logged, and only important warnings are written to the standard error
    /// stream.
    /// </summary>
    public ILoggerFactory LoggerFactory { get; init; } = NullLoggerFactory.Instance;

    /// <summary>
    /// The clock for timeouts and ages; by default the system's, with timers that do not need the thread pool. Any other clock's own
    /// timers are used.
    /// </summary>
    public TimeProvider TimeProvider { get; init; } = TimeProvider.System;

    /// <summary>The file that the options were loaded from, or null.</summary>
    public string? Source { get; init; }

    /// <summary>
    /// Returns the exchange deadline for a model: <see cref="ExchangeDeadline"/> if it is set; otherwise ten times
    /// <see cref="Timeout"/>, or twice the time that the model takes at 12.5 MB/s (100 Mbit/s) if that is longer.
    /// </summary>
    /// <param name="bytes">The size of the model in bytes, not encoded.</param>
    public TimeSpan DeadlineFor(long bytes)
    {
        const double slowLink = 12.5e6;
        var size = TimeSpan.FromSeconds(2 * bytes / slowLink);
        TimeSpan operations = 10 * Timeout;
        return ExchangeDeadline ?? (size > operations ? size : operations);
    }

    /// <summary>Loads a YAML file: a map, or the original's list of maps with one key each.</summary>
    /// <exception cref="DpwaConfigurationException">The file does not exist or is invalid. The exception lists every
    /// error with its line and column.</exception>
    public static DpwaOptions Load(string path) => Configuration.ConfigurationReader.Load(path);

    /// <summary>Parses YAML text.</summary>
    /// <exception cref="DpwaConfigurationException">The text is invalid. The exception lists every error with its line
    /// and column.</exception>
    public static DpwaOptions Parse(string yaml) => Configuration.ConfigurationReader.Parse(yaml, file: null);

    /// <summary>Checks the options. <see cref="DpwaConnection"/> does so too.</summary>
    /// <exception cref="DpwaConfigurationException">The options are invalid. The exception lists every
    /// error.</exception>
    public void Validate() => Configuration.OptionsValidator.ThrowIfInvalid(this);

    /// <summary>Returns the worker with this name.</summary>
    /// <exception cref="DpwaConfigurationException">No worker has this name. The message lists the names.</exception>
    public WorkerAddress Worker(string name) => Configuration.OptionsValidator.FindWorker(this, name);

    /// <summary>Returns a path of these options, which is relative to the folder of the configuration file.</summary>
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
