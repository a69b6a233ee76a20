using Dpwa.Execution;

namespace Dpwa.Methods.OneWay;

/// <summary>Assigns blocks to <see cref="Lanes"/>.</summary>
/// <param name="Count">The number of lanes, a power of two.</param>
/// <param name="StripeBits">The logarithm of the number of consecutive blocks in a lane.</param>
internal readonly record struct LaneMap(int Count, int StripeBits)
{
    /// <summary>The lanes of a thread-safe method. With more lanes than threads, a message rarely waits for a visit.</summary>
    private const int ParallelLanes = 16;

    /// <summary>The number of blocks from which a model is large.</summary>
    private const int BlocksOfLargeModel = 1024;

    /// <summary>A large model has stripes of eight blocks, so that each thread reads it in long runs.</summary>
    private const int StripeBitsOfLargeModel = 3;

    public static LaneMap For(OneWayMethod method, int blocks) => new(
        Count: method.IsThreadSafe ? ParallelLanes : 1,
        StripeBits: blocks < BlocksOfLargeModel ? 0 : StripeBitsOfLargeModel);

    /// <summary>Returns the lane of a block.</summary>
    public int Of(int block) => (block >> StripeBits) & (Count - 1);
}

/// <summary>
/// Divides the blocks into independent <i>lanes</i>, which threads work on at the same time. Each lane has every N-th stripe of
/// blocks, its own lock and its own <see cref="WeightBlock"/>.
/// </summary>
/// <remarks>N does not depend on the machine, so a simulation, which has only one thread, is the same everywhere.</remarks>
internal sealed class Lanes
{
    /// <summary>Fewer blocks take less time than waking other threads.</summary>
    private const int MinParallelBlocks = 128;

    private readonly WorkerContext _context;
    private readonly LaneMap _map;
    private readonly (Lock Lock, WeightBlock Block)[] _lanes;
    private readonly Action<int> _runLane;
    private (List<int> Blocks, Action<int> Action) _work;

    public Lanes(WorkerContext context, LaneMap map, Func<WeightBlock> create)
    {
        _map = map;
        _context = context;
        _lanes = [.. Enumerable.Range(0, map.Count).Select(_ => (new Lock(), create()))];
        _runLane = RunLane;
    }

    /// <summary>Returns the <see cref="WeightBlock"/> of a block's lane, which the caller has locked.</summary>
    public WeightBlock this[int block] => _lanes[_map.Of(block)].Block;

    /// <summary>Locks the lane of a block.</summary>
    public Lock.Scope Enter(int block) => _lanes[_map.Of(block)].Lock.EnterScope();

    /// <summary>Calls an action with each position in a list of blocks, on several threads. One thread at a time may call this.</summary>
    public void ForEach(List<int> blocks, Action<int> action)
    {
        _work = (blocks, action);
        bool isWorthThreads = blocks.Count >= MinParallelBlocks && _lanes.Length > 1 && _context.Options.Policies.ParallelVisits;
        if (isWorthThreads && _context.TryRunInParallel(_lanes.Length, _runLane))
            return;
        for (int i = 0; i < blocks.Count; i++)
            action(i);
    }

    /// <summary>Locks all lanes, for a change of the whole state.</summary>
    public Scope EnterAll()
    {
        foreach ((Lock one, _) in _lanes)
            one.Enter();
        return new(this);
    }

    private void RunLane(int lane)
    {
        (List<int> blocks, Action<int> action) = _work;
        for (int i = 0; i < blocks.Count; i++)
        {
            if (_map.Of(blocks[i]) == lane)
                action(i);
        }
    }

    /// <summary>The time for which all lanes are locked.</summary>
    internal readonly ref struct Scope(Lanes lanes)
    {
        public void Dispose()
        {
            foreach ((Lock one, _) in lanes._lanes)
                one.Exit();
        }
    }
}
