using System.Runtime.InteropServices;
using Dpwa.Methods.OneWay;
using Dpwa.Tensors;
using Dpwa.Tensors.Staging;

namespace Dpwa.Tests.Methods.OneWay;

public class PendingChangesTests
{
    private const int Length = 4001;

    /// <summary>With 2 turns, the updates stay a list. More make the block crowded.</summary>
    public static MatrixTheoryData<ElementType, int, bool> Cases => new(Enum.GetValues<ElementType>(), [2, 6, 30], [false, true]);

    [Theory]
    [MemberData(nameof(Cases))]
    public void Queued_changes_have_the_effect_of_applying_each_in_its_turn(ElementType type, int turns, bool variesScale)
    {
        var random = new Random(1);
        PendingChanges pending = Create(type);
        byte[] weights = new byte[Length * type.Size()];
        NarrowTypes.FromFloats(Draw(random, Length), type, weights);
        float[] expected = Floats();
        for (int turn = 0; turn < turns; turn++)
        {
            int[] indices = [.. Enumerable.Range(0, Length).Where(_ => random.Next(10) == 0)];
            float[] offsets = Draw(random, indices.Length), addition = Draw(random, Length);
            float scale = variesScale && turn % 4 == 3 ? 0.25f : 0.75f;
            pending.Update(0, indices, scale, offsets);
            pending.Add(0, addition, scale: -0.125f);
            foreach ((int index, float offset) in indices.Zip(offsets))
                expected[index] = scale * expected[index] + offset;
            expected = [.. expected.Zip(addition, (x, change) => x - change / 8)];
        }

        Assert.Equal(turns > 2, pending.NeedsHost);
        pending[0]!.ApplyTo(weights);
        pending.Remove(0);

        Assert.All(expected.Zip(Floats()), pair => Assert.Equal(pair.First, pair.Second, 1e-5 + Math.Sqrt(turns) * type.Epsilon()));
        Assert.False(pending.NeedsHost);

        float[] Floats() => [.. NarrowTypes.AsFloats(weights, type, new float[Length])];
    }

    [Theory]
    [InlineData(0.5f, 2)]
    [InlineData(1, 10_007)]
    public void The_changes_of_a_block_stay_bounded_and_keep_its_residual_while_the_trainer_is_idle(float scale, float expected)
    {
        PendingChanges pending = Create(ElementType.Float32);
        float[] weights = [.. Enumerable.Repeat(7f, Length)];
        for (int message = 0; message < 10_000; message++)
            pending.Update(0, [1, 2], scale, [1, 1]);

        pending[0]!.ApplyTo(MemoryMarshal.AsBytes(weights.AsSpan()));

        Assert.InRange(pending[0]!.UpdateBytes, 0, sizeof(float) * Length);
        Assert.Equal([7, expected, expected, 7], weights[..4]);
    }

    [Fact]
    public void A_device_gets_one_update_for_each_value()
    {
        PendingChanges pending = Create(ElementType.Float32);
        pending.Update(0, [3, 9], scale: 0.5f, [1, 2]);
        pending.Update(0, [9, 4], scale: 0.25f, [3, 4]);

        Assert.Equal([new(3, 0.5f, 1), new(9, 0.125f, 3.5f), new(4, 0.25f, 4)], UpdatesOf(pending));
    }

    [Theory]
    [InlineData(1 << 20, 40)]
    [InlineData(3 * UpdateChunk.Capacity * IndexUpdate.Size, 3)]
    [InlineData(0, 0)]
    public void Packing_after_each_change_does_not_alter_what_a_device_gets(int bytes, int expectedPacks)
    {
        var random = new Random(1);
        (PendingChanges packed, PendingChanges plain) = (Create(ElementType.Float32), Create(ElementType.Float32));
        var packer = new UpdatePacker();
        packer.Restart(bytes);
        int packs = 0;
        for (int turn = 0; turn < 40; turn++)
        {
            int[] indices = [random.Next(8), 8 + random.Next(8)];
            float[] values = Draw(random, Length);
            foreach (PendingChanges pending in new[] { packed, plain })
            {
                if (turn % 3 == 2)
                    pending.Add<float>(0, values);
                else
                    pending.Update(0, indices, scale: 0.5f, values.AsSpan(0, indices.Length));
            }

            packer.Pack(packed[0]);

            packs += packed[0]!.PackedUpdates.IsEmpty ? 0 : 1;
            Assert.Equal(UpdatesOf(plain), UpdatesOf(packed));
        }

        Assert.Equal(expectedPacks, packs);
    }

    [Fact]
    public void An_addition_after_an_update_lowers_a_running_variance_by_at_most_half()
    {
        var layout = new ParameterLayout([new("running_var", [1], ElementType.Float32, TensorRole.Statistic)]);
        var pending = new PendingChanges(layout.Blocks, new(Count: 1, StripeBits: 0));
        float[] variance = [1];
        pending.Update(0, [0], scale: 0, [0.1f]);
        pending.Add<float>(0, [-0.4f]);

        pending[0]!.ApplyTo(MemoryMarshal.AsBytes(variance.AsSpan()));

        Assert.Equal([0.05f], variance);
    }

    private static PendingChanges Create(ElementType type) =>
        new(new ParameterLayout([new("w", [Length], type, TensorRole.Parameter)]).Blocks, new(Count: 1, StripeBits: 0));

    private static IndexUpdate[] UpdatesOf(PendingChanges pending)
    {
        var updates = new IndexUpdate[pending[0]!.MaxUpdates];
        return updates[..pending[0]!.CopyUpdatesTo(updates)];
    }

    private static float[] Draw(Random random, int count) => [.. Enumerable.Range(0, count).Select(_ => random.NextSingle() - 0.5f)];
}
