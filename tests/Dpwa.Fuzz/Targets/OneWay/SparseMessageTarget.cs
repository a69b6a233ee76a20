using Dpwa.Tensors;
using static System.Buffers.Binary.BinaryPrimitives;

namespace Dpwa.Fuzz.Targets.OneWay;

/// <summary>
/// A message of sparse gossip, after two bytes that give the length of its block. Promises: decoding never throws, the indices are
/// ascending and within the block, and the values are finite.
/// </summary>
internal sealed class SparseMessageTarget : FuzzTarget
{
    public override string Name => "sparse-messages";

    /// <summary>More than the largest valid message.</summary>
    public override int Longest => 32 * 1024;

    /// <summary>Returns a valid message with every n-th weight of a block.</summary>
    public static byte[] Message(int length, int every, float step)
    {
        int[] indices = [.. Enumerable.Range(0, length).Where(index => index % every == 0)];
        int[] levels = [.. indices.Select(index => index % 61 - 30)];
        return [.. SparseCodec.Encode(length, indices, levels, step, new byte[SparseCodec.BufferBytes])];
    }

    public override IEnumerable<byte[]> Seeds() =>
        from length in (int[])[1, 100, WeightBlock.MaxLength]
        from every in (int[])[1, 7, 3000]
        select (byte[])[(byte)(length - 1), (byte)((length - 1) >> 8), .. Message(length, every, step: 0.125f)];

    public override bool Check(byte[] input)
    {
        if (input.Length < sizeof(ushort))
            return false;
        int length = 1 + ReadUInt16LittleEndian(input) % WeightBlock.MaxLength;
        (int[] indices, float[] values) = (new int[length], new float[length]);
        if (SparseCodec.TryDecode(input.AsSpan(sizeof(ushort)), length, indices, values, out _) is not { } count)
            return false;
        Require(count >= 1 && count <= length, "the count is out of range");
        Require(indices[0] >= 0 && indices[count - 1] < length, "an index is outside of the block");
        Require(indices[..count].Zip(indices[1..count]).All(pair => pair.First < pair.Second), "the indices are not ascending");
        Require(values[..count].All(float.IsFinite), "a value is not finite");
        return true;
    }
}
