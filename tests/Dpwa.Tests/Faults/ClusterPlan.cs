using Dpwa.Policies;
using Dpwa.Simulation;
using Dpwa.Simulation.Network;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Faults;

/// <summary>The method, model, data and network that a seed draws for a <see cref="RandomCluster"/>.</summary>
internal sealed class ClusterPlan
{
    private static readonly ElementType[] Types = [ElementType.Float32, ElementType.Float64, ElementType.Float16, ElementType.BFloat16];

    public ClusterPlan(int seed, bool hasFaults)
    {
        // Neighboring seeds of Random give similar first numbers.
        (Seed, HasFaults, Random) = (seed, hasFaults, new Random((int)NormalStream.Key(seed, 0)));
        string method = Pick("dpwa", "gosgd", "ad-psgd", "ad-psgd", "ad-psgd", "ad-psgd");

        // 'auto' prefers differences only if a model is large for its network.
        bool isLarge = method == "ad-psgd" && OneIn(16);
        Workers = Random.Next(2, isLarge ? 4 : 9);
        HasFragments = !isLarge && OneIn(2);
        Layout = new((isLarge ? ParameterLayout.Flat(Random.Next(600, 800)) : DrawLayout()).Tensors)
        {
            BlockSize = isLarge || HasFragments ? Pick(64, 128) : null,
        };
        Options = GossipMethods.Options(method) with
        {
            Workers = [.. Enumerable.Range(0, Workers).Select(i => new WorkerAddress($"w{i}", "virtual", 45_000 + i))],
            Timeout = TimeSpan.FromSeconds(1),
            LoggerFactory = Logs,
            Bootstrap = hasFaults && !OneIn(4) ? BootstrapSource.Peer : BootstrapSource.None,
            Codec = isLarge ? PayloadCodec.Auto
                : method == "ad-psgd" && OneIn(2) ? PayloadCodec.Difference
                : Pick(PayloadCodec.Float32, PayloadCodec.Auto),
            ExchangeEvery = OneIn(4) ? Random.Next(2, 4) : 1,
            ConstantValue = 0.1 + 0.8 * Random.NextDouble(),
            Policies = new() { OuterOptimizer = !OneIn(4) },
            OuterGain = Pick<double?>(null, null, 1.5, 4),
        };
        (IsNonIid, StartsAlike) = (OneIn(5), OneIn(2));

        // Cut off from the others, a fast worker gets a higher clock than they do, with less work or about as much.
        bool isFirstFast = OneIn(2), isCloseRace = isFirstFast && Workers is 3 or 4;
        Paces = isFirstFast
            ? [isCloseRace ? 1.5 / (Workers - 1) : 0.6, .. Enumerable.Repeat(1.4, Workers - 1)]
            : [.. Options.Workers.Select(_ => Pick(1.0, 1, 1, 2))];
        Hidden = OneIn(3) ? Random.Next(Workers) : -1;
        Connection = new() { Window = !isLarge && OneIn(3) ? Random.Next(8, 300) : int.MaxValue, Hesitates = OneIn(2) };

        // If an exchange takes several steps, a model can overtake the one that it is about to take over.
        double latency = isLarge || Connection.Window < int.MaxValue ? 0.0002 : isCloseRace && hasFaults ? 0.08 : Pick(0.0002, 0.015);
        Network = new()
        {
            Latency = Distribution.LogNormal(latency, 0.5),
            BytesPerSecond = isLarge ? 50_000 : default(Distribution?),

            // Groups that are apart from the start become lineages of their own, with different work.
            Partitions = hasFaults && OneIn(isFirstFast ? 2 : 4)
                ? [new(0, isFirstFast ? 0 : Random.Next(Workers - 1), OneIn(4) ? Seconds(0, 3) : default, Seconds(3, 7))]
                : [],
        };
    }

    public int Seed { get; }

    public bool HasFaults { get; }

    public Random Random { get; }

    public int Workers { get; }

    public ParameterLayout Layout { get; }

    /// <summary>Whether workers draw the sizes of their fragments and windows. Those of a large model follow from its network.</summary>
    public bool HasFragments { get; }

    public DpwaOptions Options { get; }

    public RecordingLogs Logs { get; } = new();

    /// <summary>Whether each worker's steps lead to an optimum of its own.</summary>
    public bool IsNonIid { get; }

    /// <summary>Whether the training lasts until non-IID data are detected.</summary>
    public bool TrainsLong => IsNonIid && Options.Exchange == ExchangeKind.Swap && Workers <= 5;

    /// <summary>Whether all workers start from the same weights.</summary>
    public bool StartsAlike { get; }

    /// <summary>The relative duration of each worker's steps.</summary>
    public IReadOnlyList<double> Paces { get; }

    /// <summary>The worker to which nobody can connect, or −1.</summary>
    public int Hidden { get; }

    /// <summary>The behavior of a connection without faults.</summary>
    public ConnectionFault Connection { get; }

    public VirtualNetworkSettings Network { get; }

    /// <summary>Draws the limits of a new process, which differ from worker to worker as links and machines do.</summary>
    public void Configure(WorkerPolicies policies)
    {
        if (!HasFragments)
            return;
        policies.Fragments.FixedBudget = OneIn(4) ? null : (uint)Pick(1, 20, 70, 150);
        policies.Copies.FixedLevel = Options.Exchange == ExchangeKind.Swap ? (ushort)Pick(0, 0, 1, 2) : null;

        // These models have so few blocks that they are averaged almost in each step.
        policies.Outer.MinSteps = Pick(0, 0, policies.Outer.MinSteps);
    }

    public bool OneIn(int count) => Random.Next(count) == 0;

    public T Pick<T>(params ReadOnlySpan<T> choices) => choices[Random.Next(choices.Length)];

    public TimeSpan Seconds(double from, double to) => TimeSpan.FromSeconds(from + (to - from) * Random.NextDouble());

    public override string ToString() =>
        $"{Workers} workers, {Options.Method}, every {Options.ExchangeEvery}, codec {Options.Codec}, bootstrap {Options.Bootstrap}, "
        + $"{(IsNonIid ? "non-IID" : "IID")}, {Layout.Grid.Count} blocks, {string.Join(", ", Layout.Tensors)}";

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
