using System.Text;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;
using static TorchSharp.torch.nn;

namespace Dpwa.Examples.Language;

/// <summary>A decoder-only transformer (Radford et al., 2019) for ASCII text, small enough for a CPU. It knows nothing of Dpwa.</summary>
internal sealed class Gpt : Module<Tensor, Tensor>
{
    public const int Context = 64;

    private const int Vocabulary = 128, Width = 64, Heads = 4, Layers = 3;

    // TorchSharp names the parameters after these fields.
    private readonly Embedding tokens = Embedding(Vocabulary, Width), positions = Embedding(Context, Width);
    private readonly Sequential blocks = Sequential(Enumerable.Range(0, Layers).Select(_ => new Block()));
    private readonly Sequential head = Sequential(LayerNorm(Width), Linear(Width, Vocabulary));

    public Gpt()
        : base(nameof(Gpt))
    {
        RegisterComponents();
        foreach (Parameter matrix in parameters().Where(parameter => parameter.dim() == 2))
            init.normal_(matrix, std: 0.02);
    }

    /// <summary>Maps characters (batch × length) to the logits of each next one (batch × length × vocabulary).</summary>
    public override Tensor forward(Tensor input) =>
        head.forward(blocks.forward(tokens.forward(input) + positions.forward(arange(input.shape[1], device: input.device))));

    /// <summary>Returns the mean loss of some windows (batch × length), in nats per character.</summary>
    public Tensor Loss(Tensor windows) => functional.cross_entropy(forward(windows[.., ..^1]).flatten(0, 1), windows[.., 1..].flatten());

    /// <summary>Returns a prompt with its continuation. The same weights give the same text.</summary>
    public string Generate(string prompt, int length = 300, double temperature = 0.7)
    {
        using var chance = new Generator(seed: 1);
        List<byte> text = [.. Encoding.ASCII.GetBytes("\n" + prompt)];
        for (int i = 0; i < length; i++)
        {
            using IDisposable scope = NewDisposeScope(), noGradients = no_grad();
            Tensor logits = forward(tensor(text.TakeLast(Context).ToArray()).to(int64).unsqueeze(0))[0, -1];
            text.Add(multinomial((logits / temperature).softmax(0), 1, generator: chance).ToByte());
        }

        return Encoding.ASCII.GetString([.. text]).Trim();
    }

    private sealed class Block : Module<Tensor, Tensor>
    {
        private readonly Sequential qkv = Sequential(LayerNorm(Width), Linear(Width, 3 * Width));
        private readonly Linear projection = Linear(Width, Width);
        private readonly Sequential mlp = Sequential(LayerNorm(Width), Linear(Width, 4 * Width), GELU(), Linear(4 * Width, Width));

        public Block()
            : base(nameof(Block)) => RegisterComponents();

        public override Tensor forward(Tensor input)
        {
            // Queries, keys and values: batch × heads × length × features.
            Tensor[] parts = qkv.forward(input).unflatten(2, 3, Heads, Width / Heads).permute(2, 0, 3, 1, 4).unbind();
            Tensor attended = functional.scaled_dot_product_attention(parts[0], parts[1], parts[2], is_casual: true);
            Tensor x = input + projection.forward(attended.transpose(1, 2).flatten(2));
            return x + mlp.forward(x);
        }
    }
}
