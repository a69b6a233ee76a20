using Dpwa.Policies;

namespace Dpwa.Tests.Policies;

/// <summary>Tests the batches of a worker whose usual step of 32 samples takes four times as long as its peer's.</summary>
public class BatchSizerTests
{
    private static readonly TimeSpan PeerStep = TimeSpan.FromMilliseconds(100);

    /// <summary>A program asks for the size of a batch before the step in which it uses it.</summary>
    [Fact]
    public void A_straggler_takes_the_same_small_batches_if_it_does_so_only_now_and_then() =>
        Assert.Equal([32, 9], Sizes(fixedPart: 0, isNonIid: step => step / 5 % 2 == 1).Distinct());

    [Fact]
    public void Smaller_batches_end_if_they_do_not_make_the_steps_faster()
    {
        int[] sizes = Sizes(fixedPart: 1, _ => true);
        Assert.InRange(sizes.Count(size => size < 32), 20, 22);
        Assert.All(sizes[30..], size => Assert.Equal(32, size));
    }

    [Theory]
    [InlineData(0.1)]
    [InlineData(0.3)]
    [InlineData(0.45)]
    public void A_straggler_keeps_half_of_its_samples_per_second(double fixedPart)
    {
        int size = Sizes(fixedPart, _ => true)[^1];
        Assert.InRange(size, 2, 16);
        Assert.InRange(size / Duration(size, fixedPart).TotalSeconds / (32 / Duration(32, fixedPart).TotalSeconds), 0.47, 1);
    }

    [Fact]
    public void The_switch_keeps_the_usual_batches() => Assert.Equal([32], Sizes(fixedPart: 0, _ => true, isOn: false).Distinct());

    private static TimeSpan Duration(int size, double fixedPart) => 4 * PeerStep * (fixedPart + (1 - fixedPart) * size / 32);

    private static int[] Sizes(double fixedPart, Func<int, bool> isNonIid, bool isOn = true)
    {
        var sizer = new BatchSizer(isOn);
        int[] sizes = new int[500];
        for (int step = 0; step < sizes.Length; step++)
        {
            sizes[step] = sizer.Next(32, isNonIid(step) ? PeerStep : null);
            sizer.Stepped(step == 0 ? null : Duration(sizes[step - 1], fixedPart));
        }

        return sizes;
    }
}
