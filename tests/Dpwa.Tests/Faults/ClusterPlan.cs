using Dpwa.Methods;
using Dpwa.Simulation;
using Dpwa.Simulation.Machines;
using Dpwa.Simulation.Network;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Faults;

/// <summary>The method, model, data and network that a seed draws for a <see cref="RandomCluster"/>.</summary>
internal sealed class ClusterPlan
{
    private static readonly ElementType[] Types = [ElementType.Float32, ElementType.Float64, ElementType.Float16, ElementType.BFloat16];

    private readonly int _hidden;

    /// <summary>Draws a plan, and also its method and its least ping in seconds, unless those are given.</summary>
    public ClusterPlan(int seed, bool hasFaults, string? method = null, double? ping = null)
    {
        // Neighboring seeds of Random give similar first numbers.
        (Seed, HasFaults, Random) = (seed, hasFaults, new Random((int)NormalStream.Key(seed, 0)));
        string drawn = Pick("dpwa", "gosgd", "ad-psgd", "ad-psgd", "sparse", "sparse", "ad-psgd", "sparse");
        method ??= drawn;
        HasSlowLink = method is "sparse" && OneIn(8);
        Workers = Random.Next(2, HasSlowLink ? 4 : method is "dpwa" or "ad-psgd" ? 9 : 7);
        Layout = new((HasSlowLink ? ParameterLayout.Flat(Random.Next(600, 800)) : DrawLayout()).Tensors)
        {
            PieceSize = HasSlowLink ? 512 : Pick(1 << 18, 1 << 18, 64, 128),
        };
        Options = GossipMethods.Options(method) with
        {
            Workers = [.. Enumerable.Range(0, Workers).Select(i => new WorkerAddress($"w{i}", "virtual", 45_000 + i))],
            Timeout = TimeSpan.FromSeconds(1),
            LoggerFactory = Logs,
            FinalModel = Workers % 2 == 0 ? FinalModelScope.Saver : FinalModelScope.All,
            Bootstrap = !hasFaults || OneIn(4) ? BootstrapSource.None : IsOneWay(method) && OneIn(2) ? BootstrapSource.First
                : BootstrapSource.Peer,
            ExchangeEvery = OneIn(4) ? Random.Next(2, 4) : 1,
            ConstantValue = method == "dpwa" ? 0.1 + 0.8 * Random.NextDouble() : 0.5,
        };
        (IsNonIid, StartsAlike) = (OneIn(5), OneIn(2));

        // Cut off from the others, a fast worker gets a higher clock than they do, with less work or about as much.
        bool isFirstFast = OneIn(2), isCloseRace = isFirstFast && Workers is 3 or 4;
        Paces = isFirstFast
            ? [isCloseRace ? 1.5 / (Workers - 1) : 0.6, .. Enumerable.Repeat(1.4, Workers - 1)]
            : [.. Options.Workers.Select(_ => Pick(1.0, 1, 1, 2))];
        _hidden = OneIn(3) ? Random.Next(Workers) : -1;
        Hub = method is "sparse" && OneIn(4) ? Random.Next(Workers) : -1;
        Connection = new() { Window = !HasSlowLink && OneIn(3) ? Random.Next(8, 300) : int.MaxValue, Hesitates = OneIn(2) };

        // If an exchange takes several steps, a model can overtake the one that it is about to take over.
        double latency = HasSlowLink || Connection.Window < int.MaxValue ? 0.0002
            : isCloseRace && hasFaults ? 0.08 : Pick(0.0002, 0.015);

        // A tiny window takes a round trip for every few bytes, so on a long path, no exchange would end before its deadline.
        Ping = Math.Max(2 * latency, Connection.Window < int.MaxValue ? 0 : ping ?? Pings.Draw(seed));

        // Whole models are averaged after a short partition. Only a long one ends in a state transfer.
        int stretch = isFirstFast && !HasOneWayMethod && seed % 2 == 0 ? 7 : 1;

        // On a long path, the larger jitter now and then outlasts the timeout, which is a fault.
        double jitter = hasFaults ? 0.5 : 0.25;
        Network = new()
        {
            Latency = Distribution.LogNormal(Ping / 2, jitter),
            BytesPerSecond = HasSlowLink ? 8_000 : default(Distribution?),

            // Groups that are apart from the start share no steps, and have different numbers of them.
            Partitions = hasFaults && OneIn(isFirstFast ? 2 : 4)
                ? [new(0, isFirstFast ? 0 : Random.Next(Workers - 1), OneIn(4) ? Seconds(0, 3) : default, stretch * Seconds(3, 7))]
                : [],
        };
    }

    public int Seed { get; }

    public bool HasFaults { get; }

    public Random Random { get; }

    public int Workers { get; }

    public ParameterLayout Layout { get; }

    /// <summary>Whether sending the model takes several steps.</summary>
    public bool HasSlowLink { get; }

    public DpwaOptions Options { get; }

    /// <summary>Whether the run has a one-way method.</summary>
    public bool HasOneWayMethod => IsOneWay(Options.Method);

    public bool IsGoSgd => Options.Method == "gosgd";

    public RecordingLogs Logs { get; } = new();

    /// <summary>Whether each worker's steps lead to an optimum of its own.</summary>
    public bool IsNonIid { get; }

    /// <summary>Whether the training lasts until non-IID data are detected.</summary>
    public bool TrainsLong => IsNonIid && Options.Method == "ad-psgd" && Workers <= 5;

    /// <summary>Whether all workers start from the same weights.</summary>
    public bool StartsAlike { get; }

    /// <summary>The relative duration of each worker's steps.</summary>
    public IReadOnlyList<double> Paces { get; }

    /// <summary>The only worker that accepts connections, and must forward the messages of the others; or −1.</summary>
    public int Hub { get; }

    /// <summary>The behavior of a connection without faults.</summary>
    public ConnectionFault Connection { get; }

    /// <summary>The usual seconds of a round trip.</summary>
    public double Ping { get; }

    public VirtualNetworkSettings Network { get; }

    /// <summary>Returns true if nobody can connect to a worker; otherwise, false.</summary>
    public bool IsHidden(int worker) => Hub >= 0 ? worker != Hub : worker == _hidden;

    /// <summary>Draws the size of the fragments in which a new process downloads a model.</summary>
    public void Configure(MethodParts parts) => parts.Transfer.FixedFragment = HasSlowLink ? null : Pick<uint?>(null, 1, 70, 150);

    public bool OneIn(int count) => Random.Next(count) == 0;

    public T Pick<T>(params ReadOnlySpan<T> choices) => choices[Random.Next(choices.Length)];

    public TimeSpan Seconds(double from, double to) => TimeSpan.FromSeconds(from + (to - from) * Random.NextDouble());

    public override string ToString() =>
        $"{Workers} workers, {Options.Method}, ping {1000 * Ping:0} ms, every {Options.ExchangeEvery}, bootstrap {Options.Bootstrap}, "
        + $"{(IsNonIid ? "non-IID" : "IID")}, hub {Hub}, {Layout.Pieces.Length} pieces, {string.Join(", ", Layout.Tensors)}";

    private static bool IsOneWay(string method) => method is not ("dpwa" or "ad-psgd");

    private ParameterLayout DrawLayout()
    {
        // Only a model without 16-bit values is averaged while it arrives.
        ElementType[] types = Pick([ElementType.Float32], [ElementType.Float32], [Pick(Types)], Types);
        TensorInfo Tensor(string name, int maxLength, TensorRole role) => new(name, [Random.Next(1, maxLength)], Pick(types), role);

        List<TensorInfo> tensors = [new("weight", [Random.Next(8, 50)], Pick(types), TensorRole.Parameter)];
        if (!OneIn(3))
            tensors.AddRange(Tensor("mean", 20, TensorRole.Statistic), Tensor("bias", 20, TensorRole.Parameter));
        return new(tensors);
    }
}
