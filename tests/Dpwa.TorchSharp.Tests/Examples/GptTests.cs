using Dpwa.Benchmarks.Learning.Language;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests.Examples;

[Collection(nameof(VisionCollection))]
public sealed class GptTests
{
    private static readonly GptShape Small = new(Vocabulary: 11, Context: 12, Layers: 2, Heads: 2, Embed: 16);

    [Theory]
    [InlineData(0)]
    [InlineData(5)]
    [InlineData(11)]
    public void Attention_is_causal(int changed)
    {
        using DisposeScope scope = NewDisposeScope();
        using var net = new Gpt(Small, seed: 1);
        Tensor text = (arange(12) % 11).unsqueeze(0);
        Tensor other = text.clone();
        other[0, changed] = (other[0, changed] + 1) % 11;
        Tensor difference = (net.forward(text) - net.forward(other)).abs().amax([0, 2]);
        Assert.All(Enumerable.Range(0, changed), i => Assert.Equal(0, difference[i].ToDouble()));
        Assert.All(Enumerable.Range(changed, 12 - changed), i => Assert.NotEqual(0, difference[i].ToDouble()));
    }

    [Fact]
    public void A_repetitive_text_is_learnt_in_a_few_steps()
    {
        var corpus = new Corpus(string.Concat(Enumerable.Repeat("abcdefgh", 60)));
        using var net = new Gpt(Small with { Vocabulary = corpus.Tokenizer.Count }, seed: 1);
        using AdamW optimizer = optim.AdamW(net.parameters(), 1e-2);
        WindowBatch heldOut = new Windows(corpus.Validation, 12, 8).InOrder().Single();
        double before = net.Loss(heldOut.Inputs, heldOut.Targets).ToDouble();
        Assert.InRange(before, 1.5, 2.5);

        var windows = new Windows(corpus.Of(new DataShard(0, 1)), 12, 8);
        for (ulong step = 0; step < 60; step++)
        {
            using DisposeScope scope = NewDisposeScope();
            WindowBatch batch = windows.AtRandom(new Random((int)step));
            optimizer.zero_grad();
            net.Loss(batch.Inputs, batch.Targets).backward();
            optimizer.step();
        }

        Assert.InRange(net.Loss(heldOut.Inputs, heldOut.Targets).ToDouble(), 0, 0.3);
    }
}
