using Dpwa.Tensors;
using Dpwa.Transport.Wire;

namespace Dpwa.Methods.OneWay;

/// <summary>Tracks which blocks of an anchor have been downloaded. The caller holds the lock stripes of the blocks concerned.</summary>
/// <remarks>
/// A message for a block that has not been requested can be dropped, because the source will have it by then. What the source has sent
/// lacks the later messages, and may be under way for seconds on a slow link, so those are held until the block is complete.
/// </remarks>
internal sealed class ArrivingBlocks(Piece[] blocks)
{
    /// <summary>The limit for one block, so that a stalled download takes little memory.</summary>
    private const int MaxHeld = 1024;

    private readonly int[] _bytes = new int[blocks.Length];
    private readonly int[] _requests = new int[blocks.Length];
    private readonly List<HeldMessage>?[] _held = new List<HeldMessage>?[blocks.Length];

    public bool IsComplete(int block) => _bytes[block] >= blocks[block].Length;

    /// <summary>Keeps a message for a block that is not complete, if a part of the block has arrived or is under way.</summary>
    public void Hold(int block, ulong origin, ReadOnlySpan<byte> message)
    {
        if (HasBegun(block) && (_held[block] ??= []) is { Count: < MaxHeld } held)
            held.Add(new HeldMessage(block, origin, message.ToArray()));
    }

    /// <summary>Records that a request for a range, or for its hashes, has begun or ended.</summary>
    public void SetRequested(ByteRange range, bool isRequested)
    {
        foreach (int block in BlocksIn(range))
        {
            _requests[block] = Math.Max(0, _requests[block] + (isRequested ? 1 : -1));
            if (!HasBegun(block))
                _held[block] = null;
        }
    }

    /// <summary>Records that a range has arrived. Returns the messages for the blocks that it has completed.</summary>
    public List<HeldMessage> Add(ByteRange range)
    {
        List<HeldMessage> due = [];
        foreach (int block in BlocksIn(range))
        {
            _bytes[block] += blocks[block].Within(range).Length;
            if (!IsComplete(block))
                continue;
            due.AddRange(_held[block] ?? []);
            _held[block] = null;
        }

        return due;
    }

    private bool HasBegun(int block) => _bytes[block] > 0 || _requests[block] > 0;

    private IEnumerable<int> BlocksIn(ByteRange range)
    {
        // The comparer never reports a match, so the search finds the first block that ends after the start of the range.
        int first = ~Array.BinarySearch(blocks, default, Comparer<Piece>.Create((block, _) => block.End > range.Start ? 1 : -1));
        for (int block = first; block < blocks.Length && blocks[block].Offset < range.End; block++)
            yield return block;
    }

    internal sealed record HeldMessage(int Block, ulong Origin, byte[] Bytes);
}
