using Dpwa.Model;
using Dpwa.Protocol;

namespace Dpwa.Policies;

/// <summary>
/// Tracks how long ago each block was averaged, and selects the blocks for an exchange: those with the largest combined age
/// on both workers. With only one side's ages, a quarter of all exchanges would cover blocks that the other side has just
/// averaged.
/// </summary>
/// <remarks>
/// A block that two workers averaged together ages equally on both, so they would keep selecting it with each other and
/// never with other peers. Its age therefore counts half with the same peer.
/// </remarks>
internal sealed class BlockAges(ParameterLayout layout)
{
    /// <summary>For each block, the number of the exchange that has covered it last.</summary>
    private readonly long[] _averagedIn = new long[layout.Grid.Count];

    /// <summary>For each block, the peer of that exchange.</summary>
    private readonly ulong[] _averagedWith = new ulong[layout.Grid.Count];
    private long _exchanges;

    private long MaxAge => Math.Max(1, _exchanges - _averagedIn.Min());

    /// <summary>Returns the ages of evenly spaced blocks for a peer, from 0 for the last exchange to 255 for the oldest block.</summary>
    public byte[] Summary()
    {
        byte[] summary = new byte[Math.Min(_averagedIn.Length, Attached.MaxBlockAges)];
        long maxAge = MaxAge;
        for (int i = 0; i < summary.Length; i++)
        {
            long middle = (2L * i + 1) * _averagedIn.Length / (2 * summary.Length);
            summary[i] = (byte)(byte.MaxValue * (_exchanges - _averagedIn[middle]) / maxAge);
        }

        return summary;
    }

    /// <summary>Returns the range of <paramref name="blocks"/> consecutive blocks in a window that has the largest total age.</summary>
    /// <param name="window">The blocks to choose from.</param>
    /// <param name="blocks">The number of blocks to select.</param>
    /// <param name="peer">The ID of the peer.</param>
    /// <param name="theirs">The peer's <see cref="Summary"/>; empty if it has sent none.</param>
    public ModelRange Oldest(ModelRange window, int blocks, ulong peer, ReadOnlySpan<byte> theirs)
    {
        if (blocks >= window.Blocks)
            return window;
        (int best, long most, long sum, long maxAge) = (window.FirstBlock, 0, 0, MaxAge);
        for (int first = window.FirstBlock + 1; first + blocks <= window.EndBlock; first++)
        {
            sum += AgeInBoth(first + blocks - 1, theirs) - AgeInBoth(first - 1, theirs);
            if (sum > most)
                (best, most) = (first, sum);
        }

        return layout.Range(best, best + blocks);

        long AgeInBoth(int block, ReadOnlySpan<byte> summary)
        {
            long own = byte.MaxValue * (_exchanges - _averagedIn[block]);
            long both = own + (summary.IsEmpty ? 0 : maxAge * summary[(int)((long)block * summary.Length / _averagedIn.Length)]);
            return _averagedWith[block] == peer ? both / 2 : both;
        }
    }

    /// <summary>Records that an exchange with a peer covers a range.</summary>
    public void Covered(ModelRange range, ulong peer)
    {
        _averagedIn.AsSpan(Blocks(range)).Fill(++_exchanges);
        _averagedWith.AsSpan(Blocks(range)).Fill(peer);
    }

    /// <summary>Marks a range as the oldest, so that it is exchanged again soon.</summary>
    public void Repeat(ModelRange range)
    {
        _averagedIn.AsSpan(Blocks(range)).Fill(_exchanges - 2L * _averagedIn.Length);
        _averagedWith.AsSpan(Blocks(range)).Clear();
    }

    private static Range Blocks(ModelRange range) => range.FirstBlock..range.EndBlock;
}
