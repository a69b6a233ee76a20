using Dpwa.Monitoring;
using Dpwa.TorchSharp.Tests.Support;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests.Binding;

/// <summary>Infinities that were there before the training, such as those of a mask, stay. The rest is averaged.</summary>
public sealed class InfinityTests
{
    [Fact]
    public void Infinite_elements_of_a_parameter_are_preserved_and_the_rest_are_averaged()
    {
        using Bag mine = Masked(1), theirs = Masked(3);
        using var pair = new Pair(mine, theirs);
        pair.Average();
        Assert.Equal([2, float.NegativeInfinity, 2, float.PositiveInfinity], mine.get_parameter("bias")!.data<float>().ToArray());
        Assert.Equal(2, mine.get_parameter("weight")![0].item<float>());

        pair.Merge();
        Assert.Equal(mine.get_parameter("bias")!.data<float>().ToArray(), theirs.get_parameter("bias")!.data<float>().ToArray());
        Assert.Single(pair.Log).AssertIs(nameof(LogMessages.HasInfinities), ("Tensor", "bias"));

        static Bag Masked(float value) => new(
            ("bias", new Parameter(tensor(new[] { value, float.NegativeInfinity, value, float.PositiveInfinity }))),
            ("weight", new Parameter(full(2, value))));
    }

    [Fact]
    public void A_causal_mask_and_a_buffer_with_NaN_do_not_keep_a_model_from_being_averaged()
    {
        using Bag mine = Masked(1), theirs = Masked(3);
        using var pair = new Pair(mine, theirs);
        pair.Average();
        pair.Merge();
        Assert.All([mine, theirs], net => Assert.Equal(2, net.get_parameter("weight")![0].item<float>()));
        Assert.Equal(float.NegativeInfinity, mine.get_buffer("mask")![0, 1].item<float>());

        static Bag Masked(float value) => new(
            ("weight", new Parameter(full(2, value))),
            ("mask", full(4, 4, double.NegativeInfinity).triu(1)),
            ("unset", full(2, double.NaN)));
    }
}
