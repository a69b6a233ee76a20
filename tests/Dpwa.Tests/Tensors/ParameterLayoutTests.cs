using CsCheck;

namespace Dpwa.Tests.Tensors;

/// <summary>Tests the layout of a model, by which workers know whether they train the same one.</summary>
public class ParameterLayoutTests
{
    private static readonly Gen<TensorInfo> Tensors =
        from name in Gen.String[Gen.Char['a', 'z'], 0, 12]
        from shape in Gen.Long[1, 9].Array[0, 4]
        from type in Gen.Enum<ElementType>()
        from kind in Gen.Enum<TensorRole>()
        select new TensorInfo(name, [.. shape], type, kind);

    private static readonly Gen<ParameterLayout> Layouts =
        from tensors in Tensors.Array[1, 12]
        let named = tensors.Select((t, i) => t with { Name = $"{t.Name}.{i}", Role = i == 0 ? TensorRole.Parameter : t.Role })
        select new ParameterLayout(named);

    [Fact]
    public void Any_changed_byte_of_a_layout_is_reported_as_a_difference() =>
        Gen.Select(Layouts, Gen.Int[0, int.MaxValue], Gen.Byte[1, 255]).Sample((layout, at, change) =>
        {
            byte[] bytes = layout.Encode();
            Assert.Null(layout.FirstDifference(bytes));
            bytes[at % bytes.Length] ^= change;
            Assert.NotNull(layout.FirstDifference(bytes));
        });

    /// <summary>The Python library dpwa is limited to 4 GiB.</summary>
    [Fact]
    public void An_8_GiB_vector_splits_into_8_tensors_and_differs_from_similar_sizes()
    {
        const long length = 1L << 31;
        var layout = ParameterLayout.Flat(length);
        Assert.Equal((length, 8L << 30), (layout.Elements, layout.PayloadLength));
        Assert.Equal(Enumerable.Range(0, 8).Select(i => $"parameters[{i}]"), layout.Tensors.Select(t => t.Name));
        Assert.Equal(Enumerable.Range(0, 8).Select(i => (long)i << 30), Enumerable.Range(0, 8).Select(layout.Offset));

        // These models differ, but would look the same if lengths had 32 bits.
        Assert.Equal(
            3, new[] { length, length + 1, length + (1L << 30) }.Select(l => ParameterLayout.Flat(l).Fingerprint).Distinct().Count());
    }

    [Fact]
    public void The_first_difference_of_two_models_is_reported_on_both_sides()
    {
        ParameterLayout mine = Of("b", [3]);
        Assert.Equal("tensor 1 is b float32[3] here and b float16[4] there", Difference(Of("b", [4], ElementType.Float16)));
        Assert.Contains("statistic", Difference(Of("b", [3], kind: TensorRole.Statistic)), StringComparison.OrdinalIgnoreCase);
        Assert.Equal("b float32[3] exists only here", Difference(new(mine.Tensors[..1])));

        string? Difference(ParameterLayout theirs) => mine.FirstDifference(theirs.Encode());

        static ParameterLayout Of(
            string name, long[] shape, ElementType type = ElementType.Float32, TensorRole kind = TensorRole.Parameter) =>
            new([new("a", [2], ElementType.Float32, TensorRole.Parameter), new(name, [.. shape], type, kind)]);
    }
}
