using System.Diagnostics.CodeAnalysis;

namespace Dpwa.Peers;

/// <summary>
/// The peers of a worker. Only those with which it has exchanged messages have a record, so that ten thousand simulated workers
/// do not need 10⁸ of them.
/// </summary>
/// <remarks>
/// The table combines an immutable <see cref="PeerList"/> of names and addresses with a <see cref="PeerRecord"/> of
/// statistics for each peer that has been contacted. A peer's ID is the hash of its name. <see cref="Draw"/> runs the gossip
/// rule under the table's lock, so the members that rules use, such as <see cref="DrawByScore"/>, do not lock again.
/// </remarks>
internal sealed class PeerTable
{
    /// <summary>Provides the status of every peer that has no record.</summary>
    private static readonly PeerRecord Unknown = new(0);

    private readonly Lock _lock = new();
    private readonly Dictionary<ulong, PeerRecord> _records = [];

    /// <summary>The addresses from the configuration, for the peers that have announced another one.</summary>
    private readonly Dictionary<ulong, WorkerAddress> _configured = [];
    private readonly ulong _self;
    private readonly PeerChoice _choice;
    private PeerList _workers;
    private TimeSpan _now;
    private ulong _exchange;

    public PeerTable(PeerList workers, ulong self, Random random)
    {
        _self = self;
        Random = random;
        _choice = new PeerChoice(this);
        Use(workers);
    }

    /// <summary>
    /// The worker's random number generator, for use by a rule under the lock. Other callers use
    /// <see cref="NextRandom()"/>.
    /// </summary>
    public Random Random { get; }

    /// <summary>The number of steps that this worker has started.</summary>
    public long Step { get; private set; }

    public int Count => _workers.Workers.Length - (Self >= 0 ? 1 : 0);

    public int WorkerCount => _workers.Workers.Length;

    /// <summary>The index of this worker among all workers, or −1 if it is not one of them.</summary>
    public int Self { get; private set; }

    /// <summary>The current list. Every change replaces it.</summary>
    public PeerList List => _workers;

    /// <summary>The relay that has answered last, or null. Only <see cref="Find"/> and <see cref="Record"/> know it.</summary>
    public RelayContact? Relay { get; set; }

    /// <summary>The names of all workers.</summary>
    public IReadOnlyList<string> Names => _workers.Names;

    /// <summary>Adds a worker, or gives a known one a new address. It then keeps its position, and begins a new record.</summary>
    /// <returns>true if a known worker has moved; otherwise, false.</returns>
    public bool Add(WorkerAddress worker)
    {
        lock (_lock)
        {
            ulong id = NameHash.Of(worker.Name);
            bool hasMoved = Find(id) is { } known && known != worker;
            if (hasMoved)
                _records.Remove(id);
            _configured.Remove(id);
            Use(_workers.With(worker));
            return hasMoved;
        }
    }

    /// <summary>Returns a random number in [0, 1).</summary>
    public double NextRandom()
    {
        lock (_lock)
            return Random.NextDouble();
    }

    /// <summary>Returns a random number from 0 to below a limit.</summary>
    public int NextRandom(int limit)
    {
        lock (_lock)
            return Random.Next(limit);
    }

    /// <summary>Records the addresses that known workers have announced. Their records and their configured addresses stay.</summary>
    public void Learn(IReadOnlyList<WorkerAddress> announced)
    {
        lock (_lock)
        {
            WorkerAddress[] workers = [.. _workers.Workers];
            foreach (WorkerAddress worker in announced)
            {
                ulong id = NameHash.Of(worker.Name);
                if (_workers.IndexOf(id) < 0)
                    continue;
                ref WorkerAddress known = ref workers[_workers.IndexOf(id)];
                _configured.TryAdd(id, known);
                if (!known.HasAddress)
                    _records.GetValueOrDefault(id)?.ForgetFailures();
                else if (known.Address != worker.Address)
                    _records.GetValueOrDefault(id)?.Route = PeerRoute.None;
                known = worker;
            }

            Use(new(workers));
        }
    }

    /// <summary>Records an address at which a worker has answered, as if it had been configured.</summary>
    public void Confirm(WorkerAddress worker)
    {
        lock (_lock)
        {
            ulong id = NameHash.Of(worker.Name);
            if (Find(id) is { HasAddress: false })
                Learn([worker]);
            _configured[id] = worker;
        }
    }

    /// <summary>Returns the addresses at which to try a peer. The configured one comes first, because it may be that of a tunnel.</summary>
    public WorkerAddress[] AddressesOf(ulong id)
    {
        lock (_lock)
        {
            if (Find(id) is not { HasAddress: true } announced)
                return [];
            if (_configured.GetValueOrDefault(id) is { HasAddress: true } configured && configured.Address != announced.Address)
                return [configured, announced];
            return [announced];
        }
    }

    /// <summary>Removes a peer with its record. Returns false if no peer has the name.</summary>
    public bool Remove(string name)
    {
        lock (_lock)
        {
            ulong id = NameHash.Of(name);
            if (!IsPeer(id))
                return false;
            Use(_workers.Without(name));
            _records.Remove(id);
            return true;
        }
    }

    /// <summary>Returns a worker, or null. This needs no lock, because the list is immutable.</summary>
    public WorkerAddress? Find(ulong id) => _workers.Find(id) ?? FindRelay(id)?.Address;

    public bool IsRelay(ulong id) => id == Relay?.Record.Id;

    /// <summary>Returns the record of a worker, creating it if needed; null if the worker is unknown.</summary>
    public PeerRecord? Record(ulong id)
    {
        lock (_lock)
        {
            if (_records.TryGetValue(id, out PeerRecord? record))
                return record;
            if (!IsPeer(id))
                return FindRelay(id)?.Record;
            record = new PeerRecord(id);
            _records[id] = record;
            return record;
        }
    }

    /// <summary>
    /// Selects a peer that this exchange has not tried yet. Returns null if the rule selects no peer or an unavailable one.
    /// <paramref name="choseNone"/> is true if it selected none although peers were available.
    /// </summary>
    /// <exception cref="ArgumentException">The rule has chosen a worker that does not exist, or this one.</exception>
    public PeerRecord? Draw(GossipRule rule, TimeSpan now, ulong exchange, long step, out bool choseNone)
    {
        lock (_lock)
        {
            Prepare(now, exchange, step);
            string? name = rule.ChoosePeer(_choice);
            if (name is null)
            {
                choseNone = Count > _records.Count || _records.Values.Any(IsEligible);
                return null;
            }

            choseNone = false;
            PeerRecord peer = Record(NameHash.Of(name)) ?? throw InvalidChoice(name);
            return TryTake(peer) ? peer : null;
        }
    }

    /// <summary>Marks a peer as tried in the current exchange. Returns false if it is not eligible.</summary>
    public bool TryTake(PeerRecord peer)
    {
        lock (_lock)
        {
            if (!IsEligible(peer))
                return false;
            peer.TriedIn = _exchange;
            return true;
        }
    }

    /// <summary>Whether two processes use the name of a peer.</summary>
    public bool HasDuplicateName(ulong id, TimeSpan now)
    {
        lock (_lock)
            return _records.TryGetValue(id, out PeerRecord? record) && record.HasDuplicateName(now);
    }

    /// <summary>Returns the names that two processes use.</summary>
    public string[] DuplicateNames(TimeSpan now) => NamesOf(record => record.HasDuplicateName(now));

    /// <summary>Sets the time and the exchange for which eligibility and scores are computed.</summary>
    internal void Prepare(TimeSpan now, ulong exchange, long step = 0)
    {
        _now = now;
        _exchange = exchange;
        Step = step;
    }

    public bool IsAvailable(string name)
    {
        ulong id = NameHash.Of(name);
        if (_records.TryGetValue(id, out PeerRecord? record))
            return IsEligible(record);
        return IsPeer(id);
    }

    /// <summary>
    /// Selects a peer as the original library does: the largest sum of the score and a random number in [10, 1000] wins.
    /// Rejection sampling does this in constant time, with a full scan only if nearly all peers have failed.
    /// </summary>
    public WorkerAddress? DrawByScore()
    {
        const int maxTries = 64;
        const double low = 10;
        const double high = PeerBackOff.MaxScore;

        // The maximum of n uniform numbers is distributed as U^(1/n). A peer reaches this threshold with the probability
        // with which it would win against peers without failures.
        double threshold = low + (high - low) * Math.Pow(Random.NextDouble(), 1.0 / Count);
        for (int tries = 0; tries < maxTries && Count > 0; tries++)
        {
            int index = Random.Next(WorkerCount);
            if (ScoreOf(index) >= threshold)
                return _workers.Workers[index];
        }

        double best = 0;
        WorkerAddress? chosen = null;
        for (int index = 0; index < WorkerCount; index++)
        {
            double? sum = ScoreOf(index) + (high - low) * Random.NextDouble();
            if (sum > best)
            {
                best = sum.Value;
                chosen = _workers.Workers[index];
            }
        }

        return chosen;
    }

    /// <summary>The IDs of all peers.</summary>
    public IEnumerable<ulong> Ids => _workers.Ids.Where(id => id != _self);

    /// <summary>Returns the names of the peers whose models are rejected as outliers.</summary>
    public string[] Rejected() => NamesOf(record => record is { IsRejected: true, HasSaidGoodbye: false });

    /// <summary>Whether a message of any peer has arrived.</summary>
    public bool HasMetAny => NamesOf(static record => record.Incarnation != 0).Length > 0;

    /// <summary>The longest duration of the last swap with each peer; zero before the first.</summary>
    public TimeSpan SlowestSwap
    {
        get
        {
            float seconds = 0;
            lock (_lock)
            {
                foreach (PeerRecord record in _records.Values)
                    seconds = Math.Max(seconds, record.SwapSeconds);
            }

            return TimeSpan.FromSeconds(seconds);
        }
    }

    public IReadOnlyList<PeerStatus> Statuses(TimeSpan now)
    {
        lock (_lock)
            return [.. Ids.Select(id => _records.GetValueOrDefault(id, Unknown).StatusAs(Find(id)!, now))];
    }

    private string[] NamesOf(Func<PeerRecord, bool> holds)
    {
        lock (_lock)
            return [.. _records.Values.Where(holds).Select(record => Find(record.Id)!.Name)];
    }

    private bool IsEligible(PeerRecord record) => record.TriedIn != _exchange && record.ScoreIfAvailable(_now) is not null;

    /// <summary>Returns the score of a worker; null if this exchange cannot ask it.</summary>
    private double? ScoreOf(int index)
    {
        if (index == Self)
            return null;
        if (!_records.TryGetValue(_workers.Ids[index], out PeerRecord? peer))
            return PeerBackOff.MaxScore;
        if (peer.TriedIn == _exchange)
            return null;
        return peer.ScoreIfAvailable(_now);
    }

    private bool IsPeer(ulong id) => id != _self && _workers.IndexOf(id) >= 0;

    private RelayContact? FindRelay(ulong id) => IsRelay(id) ? Relay : null;

    private ArgumentException InvalidChoice(string name)
    {
        string what = NameHash.Of(name) == _self ? "this worker itself" : "not a worker";
        return new($"it chose '{name}', which is {what}");
    }

    /// <summary>Sets the list of workers, and caches this worker's index in it.</summary>
    [MemberNotNull(nameof(_workers))]
    private void Use(PeerList workers)
    {
        _workers = workers;
        Self = workers.IndexOf(_self);
    }
}
