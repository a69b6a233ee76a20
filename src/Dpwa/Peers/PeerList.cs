using System.Collections.Immutable;

namespace Dpwa.Peers;

/// <summary>An immutable list of the workers of a cluster, which all workers in a process can share.</summary>
internal sealed class PeerList
{
    private readonly Dictionary<ulong, int> _indexById;
    private readonly Lazy<ImmutableArray<string>> _names;

    /// <summary>Creates a list of workers, in the order of the configuration.</summary>
    /// <exception cref="ArgumentException">Two workers have the same name.</exception>
    public PeerList(IEnumerable<WorkerAddress> workers)
    {
        Workers = [.. workers];
        Ids = [.. Workers.Select(n => NameHash.Of(n.Name))];
        _indexById = Ids.Select((id, index) => KeyValuePair.Create(id, index)).ToDictionary();
        _names = new(() => [.. Workers.Select(worker => worker.Name)]);
    }

    /// <summary>The workers.</summary>
    public ImmutableArray<WorkerAddress> Workers { get; }

    /// <summary>The names of the workers, at the same indices.</summary>
    public ImmutableArray<string> Names => _names.Value;

    /// <summary>The IDs of the workers, at the same indices.</summary>
    public ImmutableArray<ulong> Ids { get; }

    public WorkerAddress? Find(ulong id) => _indexById.TryGetValue(id, out int index) ? Workers[index] : null;

    /// <summary>Returns the index of a worker, or −1.</summary>
    public int IndexOf(ulong id) => _indexById.GetValueOrDefault(id, -1);

    /// <summary>Returns the index of the worker with a name, or −1.</summary>
    public int IndexOf(string name) => IndexOf(NameHash.Of(name));

    /// <summary>Returns the list with one more worker, or with a changed address.</summary>
    public PeerList With(WorkerAddress worker)
    {
        int index = IndexOf(worker.Name);
        if (index < 0)
            return new(Workers.Add(worker));
        return new(Workers.SetItem(index, worker));
    }

    /// <summary>Returns the list without a worker.</summary>
    public PeerList Without(string name) => new(Workers.Where(n => n.Name != name));
}
