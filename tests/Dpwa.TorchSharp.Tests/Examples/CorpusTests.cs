using Dpwa.Benchmarks.Learning.Language;
using TorchSharp;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests.Examples;

public sealed class CorpusTests
{
    private const string Text = "Gossip: x ← (1−a)·x + a·peer 🙂\n";

    [Fact]
    public void Tokenization_round_trips()
    {
        var tokenizer = new CharTokenizer(Text);
        long[] tokens = tokenizer.Encode(Text);
        Assert.Equal(Text, tokenizer.Decode(tokens));
        Assert.Equal(Text.EnumerateRunes().Count(), tokens.Length);
        Assert.Equal(Text.EnumerateRunes().Distinct().Count(), tokenizer.Count);
        Assert.All(tokens, t => Assert.InRange(t, 0, tokenizer.Count - 1));
    }

    [Theory]
    [InlineData(1)]
    [InlineData(4)]
    [InlineData(7)]
    public void Shards_and_the_validation_set_partition_the_text(int workers)
    {
        // All characters differ, so equal tokens are at the same position.
        string text = string.Concat(Enumerable.Range(0x100, 1_003).Select(c => (char)c));
        var corpus = new Corpus(text);
        long[][] parts =
        [.. Enumerable.Range(0, workers).Select(w => corpus.Of(new DataShard(w, workers)).ToArray()), corpus.Validation.ToArray()];
        Assert.Equal(text, corpus.Tokenizer.Decode(parts.SelectMany(p => p)));
        Assert.Equal(101, parts[^1].Length);
        Assert.InRange(parts[..^1].Max(p => p.Length) - parts[..^1].Min(p => p.Length), 0, 1);
    }

    [Fact]
    public void A_target_is_the_character_after_its_input()
    {
        using DisposeScope scope = NewDisposeScope();
        long[] text = [.. Enumerable.Range(0, 30).Select(i => (long)i)];
        WindowBatch batch = new Windows(text, context: 8, batchSize: 100).AtRandom(new Random(1));
        Assert.Equal([100, 8], batch.Inputs.shape);
        Assert.Equal(batch.Inputs.data<long>().Select(t => t + 1), batch.Targets.data<long>());

        // Every position at which a window fits is drawn, including the first and the last.
        Assert.Equal((0L, 21L), (batch.Inputs[.., 0].min().ToInt64(), batch.Inputs[.., 0].max().ToInt64()));
    }

    [Fact]
    public void Windows_in_order_go_through_the_text_once()
    {
        using DisposeScope scope = NewDisposeScope();
        var windows = new Windows(Enumerable.Range(0, 23).Select(i => (long)i).ToArray(), context: 5, batchSize: 3);
        WindowBatch[] batches = [.. windows.InOrder()];
        Assert.Equal([3L, 1L], batches.Select(b => b.Inputs.shape[0]));
        Assert.Equal(Enumerable.Range(0, 20).Select(i => (long)i), batches.SelectMany(b => b.Inputs.data<long>().ToArray()));
    }
}
