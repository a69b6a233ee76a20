using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;
using static TorchSharp.torch.nn;

namespace Dpwa.Benchmarks.Learning.Language;

/// <summary>
/// A decoder-only transformer (GPT-2, Radford et al., 2019) with the architecture of nanoGPT: learned position
/// embeddings, pre-norm blocks, and an output layer that shares its weights with the token embedding ("Using the output
/// embedding to improve language models", arXiv 1608.05859). It has no dropout.
/// </summary>
internal sealed class Gpt : Module<Tensor, Tensor>
{
    private const double InitialDeviation = 0.02;

    private readonly Embedding tokens, positions;
    private readonly ModuleList<Block> blocks;
    private readonly LayerNorm norm;

    /// <summary>
    /// Creates a model whose initial parameters depend only on <paramref name="seed"/>, because workers that average
    /// their models should start from equal ones. This sets torch's process-wide random state.
    /// </summary>
    public Gpt(GptShape shape, long seed)
        : base(nameof(Gpt))
    {
        ArgumentNullException.ThrowIfNull(shape);
        Shape = shape;
        manual_seed(seed);
        tokens = Embedding(shape.Vocabulary, shape.Embed);
        positions = Embedding(shape.Context, shape.Embed);
        blocks = ModuleList([.. Enumerable.Range(0, shape.Layers).Select(_ => new Block(shape))]);
        norm = LayerNorm(shape.Embed);
        RegisterComponents();

        // As in GPT-2, scale the layers that add to the residual stream by the number of such layers.
        foreach ((string name, Parameter parameter) in named_parameters())
        {
            if (parameter.dim() >= 2)
                init.normal_(
                    parameter,
                    0,
                    name.EndsWith("out.weight", StringComparison.Ordinal)
                        ? InitialDeviation / Math.Sqrt(2 * shape.Layers)
                        : InitialDeviation);
            else if (name.EndsWith("bias", StringComparison.Ordinal))
                init.zeros_(parameter);
        }
    }

    /// <summary>The size of the model.</summary>
    public GptShape Shape { get; }

    /// <summary>Returns the scores (logits) of the next character, for each character of the input.</summary>
    /// <param name="input">The tokens, batch × length. The length is at most the context.</param>
    /// <returns>The scores, batch × length × vocabulary.</returns>
    public override Tensor forward(Tensor input)
    {
        ArgumentNullException.ThrowIfNull(input);
        using DisposeScope scope = NewDisposeScope();
        Tensor x = tokens.forward(input) + positions.forward(arange(input.shape[1], device: input.device));
        foreach (Block block in blocks)
            x = block.forward(x);
        return functional.linear(norm.forward(x), tokens.weight!).MoveToOuterDisposeScope();
    }

    /// <summary>Returns the mean loss in nats per character. The perplexity is its exponential.</summary>
    /// <param name="input">The tokens, batch × length.</param>
    /// <param name="targets">The next token for each input token, batch × length.</param>
    public Tensor Loss(Tensor input, Tensor targets)
    {
        ArgumentNullException.ThrowIfNull(targets);
        return functional.cross_entropy(forward(input).flatten(0, 1), targets.flatten());
    }
}
