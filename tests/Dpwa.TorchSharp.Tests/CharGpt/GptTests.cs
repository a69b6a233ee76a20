using Dpwa.Examples.CharGpt.Model;
using Dpwa.Examples.CharGpt.Text;
using Dpwa.Examples.CharGpt.Training;
using Dpwa.TorchSharp.Tests.Vision;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests.CharGpt;

[Collection(nameof(VisionCollection))]
public sealed class GptTests
{
    private static readonly GptShape Small = new(Vocabulary: 11, Context: 12, Layers: 2, Heads: 2, Embed: 16);

    [Theory]
    [InlineData(0)]
    [InlineData(5)]
    [InlineData(11)]
    public void No_character_sees_a_later_one(int changed)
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
        var corpus = new Corpus(string.Concat(Enumerable.Repeat("abcdefgh", 60)), "eight letters");
        using var net = new Gpt(Small with { Vocabulary = corpus.Tokenizer.Count }, seed: 1);
        using AdamW optimizer = optim.AdamW(net.parameters(), 1e-2);
        double before = Evaluation.Loss(net, corpus.Validation);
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

        Assert.InRange(Evaluation.Loss(net, corpus.Validation), 0, 0.3);
        long[] start = corpus.Tokenizer.Encode("gh");
        Assert.Equal("abcdefghabcdefghabcd", corpus.Tokenizer.Decode(Sampler.Sample(net, start, 20, seed: 1, temperature: 0.2)));
    }

    [Fact]
    public void A_seed_fixes_the_sample_and_leaves_the_random_state_of_the_process_alone()
    {
        using var net = new Gpt(Small, seed: 1);
        manual_seed(7);
        float expected = rand(1).item<float>();
        manual_seed(7);
        long[][] samples = [.. new ulong[] { 1, 1, 2 }.Select(seed => Sampler.Sample(net, [3], 40, seed))];
        Assert.Equal(expected, rand(1).item<float>());
        Assert.Equal(samples[0], samples[1]);
        Assert.NotEqual(samples[0], samples[2]);
        Assert.All(samples, s => Assert.Equal(40, s.Length));
        Assert.All(samples[0], t => Assert.InRange(t, 0, 10));
    }
}
