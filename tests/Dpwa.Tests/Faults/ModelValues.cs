using System.Numerics.Tensors;
using System.Runtime.InteropServices;
using Dpwa.Replication;
using Dpwa.Tensors;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Faults;

/// <summary>Treats all tensors of a layout as one vector of doubles, so that judges can compare each element.</summary>
internal sealed class ModelValues(ParameterLayout layout)
{
    /// <summary>The relative error that rounding explains. 16-bit values are computed in float32, and rounded only once.</summary>
    private readonly double[] _errors = [.. PerElement(layout).Select(t => t.Type.Epsilon() * (t.Type.Size() == 2 ? 3 : 16))];

    /// <summary>The first element of each piece, and the number of elements.</summary>
    private readonly int[] _pieceStarts = layout.Pieces.Aggregate<Piece, int[]>(
        [0], (starts, piece) => [.. starts, starts[^1] + piece.Length / piece.Tensor.Type.Size()]);

    public ParameterLayout Layout => layout;

    /// <summary>The tensor of each element.</summary>
    public TensorInfo[] Tensors { get; } = [.. PerElement(layout)];

    public int Count => Tensors.Length;

    public static double Largest(double a, double b, double c = 0, double d = 0) =>
        Math.Max(Math.Max(Math.Abs(a), Math.Abs(b)), Math.Max(Math.Abs(c), Math.Abs(d)));

    public static double Largest(double[] values) => Math.Abs(TensorPrimitives.MaxMagnitude<double>(values));

    public static bool IsFinite(double[] values) => Array.TrueForAll(values, double.IsFinite);

    /// <summary>Reads elements of one type.</summary>
    public static double[] Of(ReadOnlySpan<byte> bytes, ElementType type)
    {
        double[] values = new double[bytes.Length / type.Size()];
        Read(bytes, type, values);
        return values;
    }

    /// <summary>Reads a live model.</summary>
    public double[] Of(IParameterSet model)
    {
        double[] values = new double[Count];
        for (int index = 0, at = 0; index < layout.Tensors.Length; at += (int)layout.Tensors[index++].Elements)
            Read(model.Segment(index), layout.Tensors[index].Type, values.AsSpan(at));
        return values;
    }

    /// <summary>Reads a snapshot in the same way.</summary>
    public double[] Of(Snapshot snapshot)
    {
        double[] values = new double[Count];
        int at = 0;
        foreach (Piece piece in layout.Pieces)
        {
            Read(piece.In(snapshot), piece.Tensor.Type, values.AsSpan(at));
            at += piece.Length / piece.Tensor.Type.Size();
        }

        return values;
    }

    /// <summary>Returns the first element of a one-way method's block. These models are so small that each piece is one.</summary>
    public int FirstOf(int block) => _pieceStarts[block];

    public void Write(IParameterSet model, double[] values)
    {
        for (int index = 0, at = 0; index < layout.Tensors.Length; at += (int)layout.Tensors[index++].Elements)
            Write(values.AsSpan(at), layout.Tensors[index].Type, model.Segment(index));
    }

    /// <summary>Returns the Euclidean distance of two models.</summary>
    public static double Distance(double[] one, double[] other) => TensorPrimitives.Distance<double>(one, other);

    public static double Norm(double[] model) => TensorPrimitives.Norm<double>(model);

    /// <summary>Returns the largest error that rounding explains.</summary>
    public double Rounding(int element, double magnitude) => Math.Max(1, magnitude) * _errors[element];

    /// <summary>Returns the same for a one-way method, which computes in float32 even if the model has more precision.</summary>
    public double RoundingInFloat32(int element, double magnitude) =>
        Math.Max(1, magnitude) * Math.Max(_errors[element], 16 * ElementType.Float32.Epsilon());

    /// <summary>Fails unless an element is within a tolerance of its expected value, or both are NaN.</summary>
    public void Near(int element, double expected, double actual, double tolerance, string problem)
    {
        if (!(Math.Abs(expected - actual) <= tolerance) && !expected.Equals(actual))
            Fail(element, expected, actual, tolerance, problem);
    }

    /// <summary>Fails unless some elements of two models are exactly equal.</summary>
    public void Same(double[] expected, double[] actual, Range elements, string problem)
    {
        if (expected.AsSpan(elements).SequenceEqual(actual.AsSpan(elements)))
            return;
        for (int i = elements.Start.GetOffset(Count), end = elements.End.GetOffset(Count); i < end; i++)
            Near(i, expected[i], actual[i], tolerance: 0, problem);
    }

    private void Fail(int element, double expected, double actual, double tolerance, string problem) =>
        Assert.Fail($"{problem}: element {element}, in {Tensors[element]}, is {actual} instead of {expected} ± {tolerance:G3}");

    private static IEnumerable<TensorInfo> PerElement(ParameterLayout layout) =>
        layout.Tensors.SelectMany(tensor => Enumerable.Repeat(tensor, (int)tensor.Elements));

    private static void Read(ReadOnlySpan<byte> bytes, ElementType type, Span<double> values)
    {
        if (type == ElementType.Float32)
        {
            TensorPrimitives.ConvertTruncating(MemoryMarshal.Cast<byte, float>(bytes), values);
            return;
        }

        for (int i = 0, size = type.Size(); i * size < bytes.Length; i++)
            values[i] = type.Read(bytes[(i * size)..]);
    }

    private static void Write(ReadOnlySpan<double> values, ElementType type, Span<byte> bytes)
    {
        for (int i = 0, size = type.Size(); i * size < bytes.Length; i++)
        {
            Span<byte> to = bytes.Slice(i * size, size);
            if (type == ElementType.Float32)
                MemoryMarshal.Write(to, (float)values[i]);
            else if (type == ElementType.Float64)
                MemoryMarshal.Write(to, values[i]);
            else if (type == ElementType.Float16)
                MemoryMarshal.Write(to, (Half)values[i]);
            else
                MemoryMarshal.Write(to, (ushort)((BitConverter.SingleToUInt32Bits((float)values[i]) + 0x8000) >> 16));
        }
    }
}
