namespace Dpwa.Simulation;

/// <summary>A method in a <see cref="MethodComparison"/>. A name converts to it implicitly.</summary>
public sealed class SimulatedMethod
{
    private const string AllReduce = "all-reduce", Alone = "alone";

    private readonly Func<OneWayMethod>? _create;

    /// <summary>Selects a built-in method or a baseline.</summary>
    /// <param name="name">
    /// A <see cref="DpwaOptions.Method"/>, or a baseline. With <c>all-reduce</c>, the running workers average their models after each
    /// step, at the pace of the slowest. With <c>alone</c>, one worker trains at the speed 1, without outages.
    /// </param>
    /// <exception cref="ArgumentException">No method has this name.</exception>
    public SimulatedMethod(string name)
    {
        string[] names = [.. GossipMethods.Names, AllReduce, Alone];
        Name = names.Contains(name)
            ? name
            : throw new ArgumentException($"Unknown method '{name}'. The available methods are {string.Join(", ", names)}.", nameof(name));
    }

    /// <summary>Selects a method of your own.</summary>
    /// <param name="create">Creates a new instance for each worker.</param>
    /// <param name="name">The name of the curve. The default is <see cref="OneWayMethod.Name"/>.</param>
    public SimulatedMethod(Func<OneWayMethod> create, string? name = null)
    {
        ArgumentNullException.ThrowIfNull(create);
        _create = create;
        Name = name ?? create().Name;
    }

    /// <summary>The name of the curve.</summary>
    public string Name { get; }

    internal bool IsAlone => _create is null && Name == Alone;

    /// <inheritdoc cref="SimulatedMethod(string)"/>
    public static implicit operator SimulatedMethod(string name) => new(name);

    /// <summary>Returns the options with this method; null for synchronous training.</summary>
    internal DpwaOptions? Configure(DpwaOptions options)
    {
        if (_create is not null)
            return options with { Method = GossipMethods.Auto, CustomMethod = _create };
        if (Name is AllReduce or Alone)
            return null;
        return options with { Method = Name, CustomMethod = null };
    }
}
