using Dpwa.Execution;

namespace Dpwa.Methods.OneWay;

/// <summary>Assigns blocks to <see cref="LockStripes"/>.</summary>
/// <param name="Count">The number of stripes, a power of two.</param>
/// <param name="StripeBits">The logarithm of the number of consecutive blocks in a stripe.</param>
internal readonly record struct StripeMap(int Count, int StripeBits)
{
    /// <summary>The stripes of a thread-safe method. With more stripes than threads, a message rarely waits for a visit.</summary>
    private const int ParallelStripes = 16;

    /// <summary>The number of blocks from which a model is large.</summary>
    private const int BlocksOfLargeModel = 1024;

    /// <summary>A large model has runs of eight blocks, so that each thread reads much memory in a row.</summary>
    private const int StripeBitsOfLargeModel = 3;

    public static StripeMap For(OneWayMethod method, int blocks) => new(
        Count: method.IsThreadSafe ? ParallelStripes : 1,
        StripeBits: blocks < BlocksOfLargeModel ? 0 : StripeBitsOfLargeModel);

    /// <summary>Returns the stripe of a block.</summary>
    public int Of(int block) => (block >> StripeBits) & (Count - 1);
}

/// <summary>
/// Divides the blocks into independent <i>stripes</i>, which threads work on at the same time. Each stripe has every N-th run of
/// blocks, its own lock and its own <see cref="WeightBlock"/>.
/// </summary>
/// <remarks>N does not depend on the machine, so a simulation, which has only one thread, is the same everywhere.</remarks>
internal sealed class LockStripes(WorkerContext context, StripeMap map, Func<WeightBlock> create)
{
    /// <summary>Fewer blocks take less time than waking other threads.</summary>
    private const int MinParallelBlocks = 128;

    private readonly (Lock Lock, WeightBlock Block)[] _stripes = [.. Enumerable.Range(0, map.Count).Select(_ => (new Lock(), create()))];

    /// <summary>Held around the locks of all stripes. Locks are not fair, so a thread with many blocks could keep its stripe.</summary>
    private readonly Lock _turnstile = new();

    private Action<int>? _runStripe;
    private (List<int> Blocks, Action<int> Action) _work;

    /// <summary>Returns the <see cref="WeightBlock"/> of a block's stripe, which the caller has locked.</summary>
    public WeightBlock this[int block] => _stripes[map.Of(block)].Block;

    /// <summary>Locks the stripe of a block.</summary>
    public Lock.Scope Enter(int block) => _stripes[map.Of(block)].Lock.EnterScope();

    /// <summary>Calls an action with each position in a list of blocks, on several threads. One thread at a time may call this.</summary>
    /// <remarks>It takes no lock, so the action must lock the stripe of its block.</remarks>
    public void ForEach(List<int> blocks, Action<int> action)
    {
        _work = (blocks, action);
        bool isWorthThreads = blocks.Count >= MinParallelBlocks && _stripes.Length > 1 && context.Options.Policies.ParallelVisits;
        if (isWorthThreads && context.TryRunInParallel(_stripes.Length, _runStripe ??= RunStripe))
            return;
        for (int i = 0; i < blocks.Count; i++)
            RunInTurn(action, i);
    }

    /// <summary>Locks all stripes, for a change of the whole state.</summary>
    public Scope EnterAll()
    {
        _turnstile.Enter();
        foreach ((Lock one, _) in _stripes)
            one.Enter();
        return new(this);
    }

    private void RunStripe(int stripe)
    {
        (List<int> blocks, Action<int> action) = _work;
        for (int i = 0; i < blocks.Count; i++)
        {
            if (map.Of(blocks[i]) == stripe)
                RunInTurn(action, i);
        }
    }

    private void RunInTurn(Action<int> action, int position)
    {
        _turnstile.Enter();
        _turnstile.Exit();
        action(position);
    }

    /// <summary>The time for which all stripes are locked.</summary>
    internal readonly ref struct Scope(LockStripes stripes)
    {
        public void Dispose()
        {
            foreach ((Lock one, _) in stripes._stripes)
                one.Exit();
            stripes._turnstile.Exit();
        }
    }
}
