using System.Buffers;
using System.Numerics.Tensors;
using Dpwa.Replication;
using Dpwa.Tensors;
using Dpwa.Transport.Wire;

namespace Dpwa.FinalMerge;

/// <summary>Encodes and validates the blocks that a worker contributes to the final model. One thread at a time may use it.</summary>
/// <remarks>
/// Each block is its length in bytes, and then its elements. In a residual, a parameter's block is a <see cref="SparseCodec"/> message
/// instead, or empty if it is 0, and that of a moving average is empty. Zeros are not sent, so positive levels are stored less one, which
/// saves a bit on each value.
/// </remarks>
internal sealed class BlockCodec(ParameterLayout layout)
{
    /// <summary>The usual size of a residual: 1.4 bits per weight.</summary>
    public const double ResidualBytesPerWeight = 0.18;

    /// <summary>The limit of one encoded block.</summary>
    public const int MaxBlockBytes = WireWriter.MaxNumber + sizeof(double) * WeightBlock.MaxLength;

    /// <summary>The levels of a fine residual for each usual one. That is about as precise as a worker stores its own.</summary>
    private const int FineLevels = 7;

    private readonly byte[] _message = new byte[SparseCodec.BufferBytes];
    private readonly int[] _indices = new int[WeightBlock.MaxLength];
    private readonly int[] _levels = new int[WeightBlock.MaxLength];
    private readonly float[] _values = new float[WeightBlock.MaxLength];

    /// <summary>Returns true if a block is sent as its elements; otherwise, false.</summary>
    public static bool IsDense(in Piece block, bool isResidual) => !isResidual || block.Tensor.Role == TensorRole.Statistic;

    /// <summary>Returns the blocks that a valid request asks for.</summary>
    public byte[] Encode(in BlocksRequest request, Snapshot model, Residual? residual)
    {
        var body = new ArrayBufferWriter<byte>();
        for (int index = request.First; index < request.End && body.WrittenCount < request.Bytes; index++)
        {
            Piece block = layout.Blocks[index];
            ReadOnlySpan<byte> message = IsDense(block, request.IsResidual) ? block.In(model) : Quantize(residual!, index, request.IsFine);
            var writer = new WireWriter(body.GetSpan(WireWriter.MaxNumber + message.Length));
            writer.Number(message.Length);
            writer.Bytes(message);
            body.Advance(writer.Length);
        }

        return body.WrittenSpan.ToArray();
    }

    /// <summary>Splits the untrusted response to a request into its blocks. Returns null if any is malformed or not finite.</summary>
    public List<ReadOnlyMemory<byte>>? TrySplit(in BlocksRequest request, byte[] body)
    {
        List<ReadOnlyMemory<byte>> messages = [];
        var reader = new WireReader(body);
        for (int index = request.First; index < request.End && !reader.Rest.IsEmpty; index++)
        {
            Piece block = layout.Blocks[index];
            ReadOnlySpan<byte> message = reader.Take((int)reader.Number(MaxBlockBytes));
            int offset = body.Length - reader.Rest.Length - message.Length;
            messages.Add(body.AsMemory(offset, message.Length));
            reader.Require(IsValid(message, block, request.IsResidual));
        }

        return reader.IsComplete ? messages : null;
    }

    /// <summary>Rebuilds a residual from the validated messages of all its blocks.</summary>
    public Residual Decode(ReadOnlyMemory<byte>[] messages)
    {
        var residual = new Residual(layout);
        foreach ((int index, Piece block) in layout.Blocks.Index().Where(one => !IsDense(one.Item, isResidual: true)))
        {
            double[] values = new double[block.Count];
            AddResidual(messages[index].Span, values);
            residual.Set(index, Array.ConvertAll(values, value => (float)value));
        }

        return residual;
    }

    /// <summary>Adds a valid block of a residual to a sum. Returns its squared norm.</summary>
    public double AddResidual(ReadOnlySpan<byte> message, Span<double> sum)
    {
        int count = SparseCodec.TryDecode(message, sum.Length, _indices, _values, out float step) ?? 0;
        double squared = 0;
        for (int i = 0; i < count; i++)
        {
            // Positive levels were stored less one, so they get one step back.
            double value = (double)_values[i] + step * (_values[i] < 0 ? 0 : 1);
            sum[_indices[i]] += value;
            squared += value * value;
        }

        return squared;
    }

    private bool IsValid(ReadOnlySpan<byte> message, in Piece block, bool isResidual)
    {
        if (IsDense(block, isResidual))
            return message.Length == block.Length && FiniteCopy.IsFinite(message, block.Tensor.Type);
        if (message.IsEmpty)
            return true;
        return block.Tensor.Role == TensorRole.Parameter && SparseCodec.TryDecode(message, block.Count, _indices, _values, out _) > 0;
    }

    /// <summary>Rounds a block to multiples of twice its root mean square, which leaves about a third of the values.</summary>
    private ReadOnlySpan<byte> Quantize(Residual residual, int index, bool isFine)
    {
        Span<float> values = _values.AsSpan(0, layout.Blocks[index].Count);
        residual.CopyTo(index, values);
        float squared = TensorPrimitives.SumOfSquares<float>(values);
        if (!float.IsNormal(squared))
            return [];

        // If the values are all about equal, a larger step would round half of them to 0.
        float step = Math.Min(2 * MathF.Sqrt(squared / values.Length), Math.Abs(TensorPrimitives.MaxMagnitude<float>(values)));
        if (isFine)
            step /= FineLevels;
        Span<float> rounded = stackalloc float[values.Length];
        TensorPrimitives.Divide(values, step, rounded);
        TensorPrimitives.Round<float>(rounded, rounded);

        // Collect the levels that are not zero, without a branch: a zero is written too, but the next level overwrites it.
        int count = 0;
        for (int i = 0; i < values.Length; i++)
        {
            int level = float.ConvertToIntegerNative<int>(rounded[i]);
            _indices[count] = i;
            _levels[count] = level - (level > 0 ? 1 : 0);
            count += level == 0 ? 0 : 1;
        }

        // This step keeps the length of the residual along its own direction. The one above does so only for normally distributed values.
        step = SparseCodec.StepFor(squared / TensorPrimitives.Dot<float>(rounded, values), largest: 0);
        return count == 0 ? [] : SparseCodec.Encode(values.Length, _indices.AsSpan(0, count), _levels, step, _message);
    }
}
