using Dpwa.Protocol;

namespace Dpwa.Algorithms;

/// <summary>
/// This worker's place in the spanning tree of a final merge, which follows from the states of its peers alone. Each worker takes as its
/// parent a peer with a path to the first worker that it can find. As in BGP, it rejects a path that contains itself, so the tree repairs
/// itself when a worker fails. The worker's gate protects it.
/// </summary>
internal sealed class MergeTree
{
    /// <summary>The order of workers. The shorter name comes first, so that w2 is before w10.</summary>
    private static readonly Comparer<string> ByName =
        Comparer<string>.Create(static (a, b) => a.Length != b.Length ? a.Length - b.Length : string.CompareOrdinal(a, b));

    private readonly string _name;
    private readonly ulong _id;
    private readonly Dictionary<ulong, MergePeer> _peers;
    private readonly HashSet<MergePeer> _overdue = [];

    /// <summary>The workers through which no path may lead, each with the worker that has said so: this one, or a parent.</summary>
    private readonly Dictionary<ulong, ulong> _avoided = [];
    private bool _isOutdated = true;

    /// <summary>Whether a peer has fetched this worker's mean. Until then, no final mean can truly include it.</summary>
    private bool _hasContributed;

    /// <param name="name">The name of this worker.</param>
    /// <param name="workers">The names of the workers that it knows.</param>
    public MergeTree(string name, IEnumerable<string> workers)
    {
        (_name, _id, State) = (name, MessageHeader.IdOf(name), MergeState.Of(name));
        string[] order = [.. workers.Union([name], StringComparer.Ordinal).Order(ByName)];
        int own = Array.IndexOf(order, name);

        // In a binomial tree, no worker fetches more than ⌈log2 N⌉ times.
        _peers = order
            .Select((other, place) => new MergePeer(MessageHeader.IdOf(other), other)
            {
                IsPreferred = place == (own & (own - 1)) || own == (place & (place - 1)),
            })
            .Where(peer => peer.Id != _id)
            .ToDictionary(peer => peer.Id);
    }

    /// <summary>The state of this worker, as of the last <see cref="Update"/>.</summary>
    public MergeState State { get; private set; }

    public IEnumerable<MergePeer> Peers => _peers.Values;

    /// <summary>The parent; null for a root.</summary>
    public MergePeer? Parent { get; private set; }

    public IReadOnlyList<MergePeer> Children { get; private set; } = [];

    public IEnumerable<MergePeer> Neighbors => Parent is null ? Children : Children.Prepend(Parent);

    /// <summary>The peers that are not in the tree, and for which this worker still waits.</summary>
    public IReadOnlyList<MergePeer> Awaited { get; private set; } = [];

    /// <summary>The peers for which this worker has waited in vain, although they answer.</summary>
    public IEnumerable<MergePeer> Overdue => _overdue.Where(peer => !peer.IsMissing);

    /// <summary>Whether this worker is a root, and comes before all other workers in its mean.</summary>
    public bool IsFirstInMean =>
        Parent is null && !Peers.Any(peer => State.Mean.All.Contains(peer.Id) && ByName.Compare(peer.Name, _name) < 0);

    /// <summary>Notes that the state of a peer has changed, or whether it is missing.</summary>
    public void PeerChanged() => _isOutdated = true;

    /// <summary>Notes that a peer has fetched this worker's mean.</summary>
    public void Contributed() => (_isOutdated, _hasContributed) = (_isOutdated || !_hasContributed, true);

    /// <summary>Returns a peer; null if this worker does not know it.</summary>
    public MergePeer? Find(ulong id) => _peers.GetValueOrDefault(id);

    /// <summary>Returns true if a state names so many unknown workers that peers would reject this worker's; otherwise, false.</summary>
    public bool HasTooManyUnknown(MergeState state) => state.Workers.Count(id => id != _id && Find(id) is null) > MergeState.MaxUnknown;

    /// <summary>Returns a peer. One that has become known after the beginning of the merge is added.</summary>
    public MergePeer PeerOf(ulong id, string name) => _peers.TryGetValue(id, out MergePeer? peer) ? peer : _peers[id] = new(id, name);

    /// <summary>Computes this worker's place and its state anew, if anything has changed.</summary>
    public void Update(MergeStage stage, ulong sequence, MergeMembers mean)
    {
        if (!_isOutdated && (stage, sequence, mean) == (State.Stage, State.Sequence, State.Mean))
            return;
        _isOutdated = false;
        MergeState own = State with { Stage = stage, Sequence = sequence, Mean = mean };
        foreach (MergePeer peer in Peers)
            peer.HasMergedEarly |= peer.State is { HasFinalMean: true } && !_hasContributed;

        // Only the worker directly below one that stalls gives up on it. Those further down learn of it from their parents.
        foreach (ulong worker in Parent?.State?.Avoided.Intersect(State.Path).Where(_peers.ContainsKey) ?? [])
            _avoided.TryAdd(worker, Parent!.Id);
        MergePeer[] present = [.. Peers.Where(peer => peer.State is not null && !IsApart(peer, own))];
        Parent = ChooseParent(present, keepsParent: stage >= MergeStage.Averaging);
        MergeState? above = Parent?.State;
        ulong[] path = [.. above?.Path ?? [], _id];
        Children = [.. present.Where(peer => peer.State!.Parent == _id && !peer.State.Subtree.Overlaps(path))];

        HashSet<ulong> subtree = [_id, .. Children.SelectMany(child => child.State!.Subtree)];
        own = own with { Root = above?.Root ?? _name, Path = path, Members = above?.Members ?? subtree, Subtree = subtree };
        own = own with { Avoided = _avoided.Keys.ToHashSet() };
        if (own.Root != State.Root)
            _overdue.Clear();
        Awaited = [.. Peers.Where(peer => !own.Members.Contains(peer.Id) && !subtree.Contains(peer.Id) && MayJoin(peer, own))];
        own = own with { IsComplete = Awaited.Count == 0 && Children.All(child => IsComplete(child, own)) };
        State = own.IsSameAs(State) ? own : own with { Revision = State.Revision + 1 };
    }

    /// <summary>Notes that this worker has given up on a peer, so that it does not get below it again on another path.</summary>
    public void Avoid(MergePeer peer)
    {
        foreach (ulong slandered in _avoided.Keys.Where(worker => _avoided[worker] == peer.Id).ToArray())
            _avoided.Remove(slandered);
        (_avoided[peer.Id], _isOutdated) = (_id, true);
    }

    /// <summary>Stops waiting for the peers outside of the tree, which answer but do not join it. They still may.</summary>
    public void StopAwaiting()
    {
        _overdue.UnionWith(Awaited);
        _isOutdated |= Awaited.Count > 0;
    }

    /// <summary>
    /// Returns the neighbor to give up on when the merge has stood still, or null. The limits grow with the distance from where a cause can
    /// be, so the neighbor of the peer that stalls acts first, and the rest of the tree stays whole.
    /// </summary>
    /// <param name="stall">The duration in units of <see cref="MergeDeadlines.StallUnit"/>.</param>
    public MergePeer? FindStalling(double stall)
    {
        return Children.FirstOrDefault(child => stall > 1 + Levels(child.State!.Subtree.Count) && IsBehind(child))
            ?? (stall > 2 + Levels(_peers.Count) + Levels(State.Path.Length - 2) ? Parent : null);

        double Levels(int workers) => Math.Log2(1 + Math.Clamp(workers, 0, _peers.Count));
        bool IsBehind(MergePeer child) =>
            !IsComplete(child, State) || (State.Stage == MergeStage.Averaging && !State.Mean.All.IsSupersetOf(child.State!.Subtree));
    }

    /// <summary>Returns true if a child counts another child in its subtree, as it may for a moment when the tree changes.</summary>
    public bool ClaimsSibling(MergePeer child) =>
        child.State!.Subtree is { Count: > 1 } below && Children.Any(other => other != child && below.Contains(other.Id));

    /// <summary>Returns true if a peer has ended a merge without this worker, or this worker one without the peer.</summary>
    public bool IsApart(MergePeer peer) => IsApart(peer, State);

    private static bool IsComplete(MergePeer child, MergeState own) =>
        child.State is { IsComplete: true } theirs
        && theirs.Members.SetEquals(own.Members)
        && (!own.HasFinalMean || (theirs.HasFinalMean && theirs.Mean.IsSameAs(own.Mean)));

    private bool IsApart(MergePeer peer, MergeState own) =>
        (own.HasFinalMean && !own.Mean.All.Contains(peer.Id))
        || (peer.State is { HasFinalMean: true, Mean: var theirs }
            && (peer.HasMergedEarly || !theirs.All.Contains(_id))
            && !(own.HasFinalMean && theirs.IsSameAs(own.Mean)));

    private bool MayJoin(MergePeer peer, MergeState own) =>
        !peer.IsMissing && !_overdue.Contains(peer) && !IsApart(peer, own) && peer.State?.Stage != MergeStage.Over;

    /// <param name="present">The peers that are in this merge.</param>
    /// <param name="keepsParent">true once means cross, because a new parent would have to fetch this worker's again.</param>
    private MergePeer? ChooseParent(MergePeer[] present, bool keepsParent) => present
        .Where(peer => ByName.Compare(peer.State!.Root, _name) < 0 && !peer.State.Path.Contains(_id))
        .Where(peer => !peer.State!.Path.Any(_avoided.ContainsKey))
        .OrderBy(peer => peer.State!.Root, ByName)
        .ThenByDescending(peer => keepsParent && peer == Parent)
        .ThenByDescending(peer => peer.IsPreferred && ByName.Compare(peer.Name, _name) < 0)
        .ThenByDescending(peer => peer == Parent)
        .ThenBy(peer => peer.State!.Path.Length)
        .FirstOrDefault();
}
