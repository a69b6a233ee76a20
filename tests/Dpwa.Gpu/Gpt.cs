using TorchSharp.Modules;
using static TorchSharp.torch;
using static TorchSharp.torch.nn;

namespace Dpwa.Gpu;

/// <summary>A GPT with heads of 64 dimensions.</summary>
internal sealed class Gpt : Module<Tensor, Tensor>
{
    private const int HeadSize = 64;

    private readonly Embedding _tokens;
    private readonly Embedding _positions;
    private readonly Sequential _blocks;
    private readonly Sequential _head;

    public Gpt(int vocabulary, int width, int layers, int context)
        : base(nameof(Gpt))
    {
        _tokens = Embedding(vocabulary, width);
        _positions = Embedding(context, width);
        _blocks = Sequential(Enumerable.Range(0, layers).Select(_ => new Block(width)));
        _head = Sequential(LayerNorm(width), Linear(width, vocabulary));
        RegisterComponents();
        foreach (Parameter matrix in parameters().Where(one => one.dim() == 2))
            init.normal_(matrix, std: 0.02);
    }

    public override Tensor forward(Tensor input) =>
        _head.forward(_blocks.forward(_tokens.forward(input) + _positions.forward(arange(input.shape[1], device: input.device))));

    public Tensor Loss(Tensor windows) => functional.cross_entropy(forward(windows[.., ..^1]).flatten(0, 1), windows[.., 1..].flatten());

    private sealed class Block : Module<Tensor, Tensor>
    {
        private readonly Sequential _qkv;
        private readonly Linear _projection;
        private readonly Sequential _mlp;

        public Block(int width)
            : base(nameof(Block))
        {
            _qkv = Sequential(LayerNorm(width), Linear(width, 3 * width));
            _projection = Linear(width, width);
            _mlp = Sequential(LayerNorm(width), Linear(width, 4 * width), GELU(), Linear(4 * width, width));
            RegisterComponents();
        }

        public override Tensor forward(Tensor input)
        {
            Tensor[] qkv = _qkv.forward(input).unflatten(2, 3, input.shape[2] / HeadSize, HeadSize).permute(2, 0, 3, 1, 4).unbind();
            Tensor attended = functional.scaled_dot_product_attention(qkv[0], qkv[1], qkv[2], is_casual: true);
            Tensor x = input + _projection.forward(attended.transpose(1, 2).flatten(2));
            return x + _mlp.forward(x);
        }
    }
}
