using System.Runtime.InteropServices;
using Dpwa.Tensors.Averaging;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Tensors.Averaging;

/// <summary>Values that cannot be averaged, or only with care, must not cost what the rest of the model has learned.</summary>
public class UnusualValuesTests
{
    [Theory]
    [ClassData<PairwiseMethods>]
    public void Infinities_that_never_change_stay_and_the_rest_is_averaged(string method)
    {
        float[][] models = [[1, float.NegativeInfinity], [3, float.NegativeInfinity]];
        using var mesh = VirtualMesh.Published(models, EveryMethod.Options(method));
        mesh.Step(0, models[0]);
        mesh.Step(1, models[1]);
        mesh.Workers[0].UpdateWait(models[0], 1);
        Assert.All(models, model => Assert.InRange(model[0], 1.1, 2.9));

        mesh.Together([0, 1], i => mesh.Workers[i].FinalMerge(models[i], 1));

        Assert.Equal(models[0], models[1]);
        Assert.Equal(float.NegativeInfinity, models[0][1]);
    }

    [Theory]
    [ClassData<OneWayMethods>]
    public void Infinities_that_never_change_stay_and_the_progress_in_the_rest_is_shared(string method)
    {
        float[][] models = [[1, float.NegativeInfinity], [1, float.NegativeInfinity]];
        using var mesh = VirtualMesh.Published(models, EveryMethod.Options(method));
        for (int step = 0; step < 200; step++)
        {
            models[1][0] += 0.01f;
            mesh.Step(models);
        }

        Assert.All(models, model => Assert.InRange(model[0], 1.5, 3.01));

        mesh.Together([0, 1], i => mesh.Workers[i].FinalMerge(models[i], 1));

        Assert.Equal(models[0], models[1]);
        Assert.Equal(float.NegativeInfinity, models[0][1]);
    }

    [Fact]
    public void Training_can_replace_an_infinity_with_a_finite_value()
    {
        float[] model = [1, float.NegativeInfinity];
        using var mesh = VirtualMesh.Start(1);
        DpwaConnection worker = mesh.Workers[0];
        for (int step = 0; step < 3; step++)
        {
            worker.UpdateSend(model, 1);
            model[1] = step == 0 ? float.NegativeInfinity : 0.5f;
            worker.UpdateWait(model, 1);
        }

        Assert.Equal([1, 0.5f], model);
    }

    [Fact]
    public void A_running_variance_that_has_become_infinite_does_not_cost_the_last_step()
    {
        var model = new NormalizedModel();
        using var mesh = new VirtualMesh(1);
        DpwaConnection worker = mesh.Connect(0, model);
        worker.UpdateSend(1);
        (model.Weight, model.Variance) = (5, float.PositiveInfinity);

        Assert.False(worker.UpdateWait(1).ModelWasReplaced);

        Assert.Equal((5, 1), (model.Weight, model.Variance));
    }

    /// <summary>Two workers are a last bit apart. If both rounded to the even value, half of such steps would be lost.</summary>
    [Theory]
    [InlineData(ElementType.BFloat16, 0x3F00, 0x3F01)]
    [InlineData(ElementType.BFloat16, 0x3F81, 0x3F86)]
    [InlineData(ElementType.Float16, 0x3C01, 0x3C02)]
    [InlineData(ElementType.Float16, 0x3FFE, 0x3FFF)]
    public void The_sum_of_two_half_precision_models_is_conserved(ElementType type, ushort one, ushort other)
    {
        ushort a = Averaged(one, other), b = Averaged(other, one);
        Assert.Equal(one + other, a + b);
        Assert.InRange(Math.Abs(a - b), 0, 1);

        ushort Averaged(ushort own, ushort theirs)
        {
            Mixing.Interpolate(
                MemoryMarshal.AsBytes(new Span<ushort>(ref own)),
                MemoryMarshal.AsBytes(new ReadOnlySpan<ushort>(in theirs)),
                Mixing.HalfFor(type),
                type);
            return own;
        }
    }

    private sealed class NormalizedModel : IParameterSet
    {
        private readonly float[] _values = [1, 1];

        public ParameterLayout Layout { get; } =
            new([
                new("weight", [1], ElementType.Float32, TensorRole.Parameter),
                new("running_var", [1], ElementType.Float32, TensorRole.Statistic),
            ]);

        public float Weight { get => _values[0]; set => _values[0] = value; }

        public float Variance { get => _values[1]; set => _values[1] = value; }

        public Span<byte> Segment(int index) => MemoryMarshal.AsBytes(_values.AsSpan(index, 1));
    }
}
