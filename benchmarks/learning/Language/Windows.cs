using static TorchSharp.torch;

namespace Dpwa.Benchmarks.Learning.Language;

/// <summary>A batch of text windows, with the next character for each of their characters.</summary>
/// <param name="Inputs">The tokens, batch × context.</param>
/// <param name="Targets">The next token for each input token, batch × context.</param>
internal sealed record WindowBatch(Tensor Inputs, Tensor Targets);

/// <summary>Cuts a text into batches of windows.</summary>
/// <param name="tokens">The text, at least <paramref name="context"/> + 1 characters.</param>
/// <param name="context">The number of characters per window.</param>
/// <param name="batchSize">The number of windows per batch.</param>
/// <exception cref="InvalidDataException">The text is too short.</exception>
internal sealed class Windows(ReadOnlyMemory<long> tokens, int context, int batchSize)
{
    private readonly int _starts =
        tokens.Length > context
            ? tokens.Length - context
            : throw new InvalidDataException(
                $"A shard of {tokens.Length} characters is too short for a context of {context}. Use a longer text or fewer workers.");

    /// <summary>Returns a batch of windows at random positions.</summary>
    public WindowBatch AtRandom(Random random) => Cut([.. Enumerable.Range(0, batchSize).Select(_ => random.Next(_starts))]);

    /// <summary>Returns all adjacent windows, in batches. An incomplete last window is dropped.</summary>
    public IEnumerable<WindowBatch> InOrder() =>
        Enumerable.Range(0, (tokens.Length - 1) / context).Select(i => i * context).Chunk(batchSize).Select(Cut);

    private WindowBatch Cut(int[] starts)
    {
        long[] inputs = new long[starts.Length * context], targets = new long[starts.Length * context];
        for (int row = 0; row < starts.Length; row++)
        {
            tokens.Span.Slice(starts[row], context).CopyTo(inputs.AsSpan(row * context));
            tokens.Span.Slice(starts[row] + 1, context).CopyTo(targets.AsSpan(row * context));
        }

        return new(tensor(inputs, starts.Length, context), tensor(targets, starts.Length, context));
    }
}
