using System.Runtime.InteropServices;
using Dpwa.Methods.OneWay;

namespace Dpwa.Tests.Methods.OneWay;

public class PendingChangesTests
{
    private const int Length = 50;

    private static readonly TensorInfo Tensor = new("w", [Length], ElementType.Float32, TensorRole.Parameter);

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Queued_changes_have_the_effect_of_applying_each_in_its_turn(bool coalesces)
    {
        (Random random, PendingChanges pending) = (new(1), new(blocks: 1, long.MaxValue));
        float[] weights = Draw(random, Length), expected = [.. weights];
        for (int turn = 0; turn < 30; turn++)
        {
            int[] indices = [.. Enumerable.Range(0, Length).Where(_ => random.Next(5) == 0)];
            (float[] offsets, float[] addition) = (Draw(random, indices.Length), Draw(random, Length));
            pending.Update(0, indices, 0.75f, offsets);
            pending.Add(0, addition);
            foreach ((int index, float offset) in indices.Zip(offsets))
                expected[index] = 0.75f * expected[index] + offset;
            expected = [.. expected.Zip(addition, (x, change) => x + change)];
        }

        (coalesces ? pending.Coalesced(0) : pending[0])!.ApplyTo(MemoryMarshal.AsBytes(weights.AsSpan()), Tensor);

        Assert.All(expected.Zip(weights), pair => Assert.Equal(pair.First, pair.Second, 1e-4));
    }

    [Fact]
    public void The_changes_of_a_block_stay_bounded_while_the_trainer_is_idle()
    {
        var pending = new PendingChanges(blocks: 1, long.MaxValue);
        for (int message = 0; message < 10_000; message++)
            pending.Update(0, [1, 2, 3], 0.75f, [1, 1, 1]);

        Assert.InRange(pending.Bytes, 1, 12 * WeightBlock.MaxLength);
        Assert.False(pending.HasResets);
    }

    [Fact]
    public void Beyond_the_bound_on_memory_blocks_are_marked_for_a_reset_instead()
    {
        var pending = new PendingChanges(blocks: 100, maxBytes: 10 * sizeof(float) * Length);
        for (int block = 0; block < 100; block++)
            pending.Add(block, new float[Length]);

        Assert.Equal(Enumerable.Range(11, 89), Enumerable.Range(0, 100).Where(pending.Resets));
        for (int block = 0; block < 100; block++)
            pending.Remove(block);
        Assert.Equal((0, false), (pending.Bytes, pending.HasResets));
    }

    private static float[] Draw(Random random, int count) => [.. Enumerable.Range(0, count).Select(_ => random.NextSingle() - 0.5f)];
}
