using Dpwa.Examples.CharGpt.Model;
using Dpwa.Examples.CharGpt.Text;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>The texts that the transformer learns. All are made of tiny Shakespeare, and validated with its last tenth.</summary>
internal sealed class Texts(string directory)
{
    public const string Whole = "whole", FirstHalf = "first half";

    /// <summary>The text for fine-tuning: a model of the first half knows the language, but not these plays or this spelling.</summary>
    public const string Capitals = "second half in capitals";

    public const int Context = 32;

    private readonly Corpus _corpus = Corpus.Load(Path.Combine(directory, "tinyshakespeare", "input.txt"));

    public GptShape Shape => new(_corpus.Tokenizer.Count, Context, Layers: 2, Heads: 4, Embed: 64);

    public ReadOnlyMemory<long> Training(string text) => text switch
    {
        Whole => _corpus.Of(new(0, 1)),
        FirstHalf => _corpus.Of(new(0, 2)),
        _ => InCapitals(_corpus.Of(new(1, 2))),
    };

    public ReadOnlyMemory<long> Validation(string text) => text == Capitals ? InCapitals(_corpus.Validation) : _corpus.Validation;

    private long[] InCapitals(ReadOnlyMemory<long> tokens) =>
        _corpus.Tokenizer.Encode(_corpus.Tokenizer.Decode(tokens.ToArray()).ToUpperInvariant());
}
