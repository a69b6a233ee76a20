using Dpwa.Benchmarks.Learning.Language;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>The texts that the transformer learns. All are made of tiny Shakespeare, and validated with its last tenth.</summary>
internal sealed class Texts(string directory)
{
    public const string Whole = "whole", FirstHalf = "first half";

    /// <summary>The text for fine-tuning: a model of the first half knows the language, but not these plays or this spelling.</summary>
    public const string Capitals = "second half in capitals";

    /// <summary>The first half as it is, and the second in capitals. Each worker has one part of it, so the data are non-IID.</summary>
    public const string Mixed = "half in capitals";

    public const int Context = 32;

    private readonly Corpus _corpus = Corpus.Load(Path.Combine(directory, "tinyshakespeare", "input.txt"));

    public GptShape ShapeOf(int width) => new(_corpus.Tokenizer.Count, Context, Layers: 2, Heads: 4, Embed: width);

    public ReadOnlyMemory<long> Training(string text, int worker, int workers) => text switch
    {
        Whole => _corpus.Of(new(0, 1)),
        FirstHalf => _corpus.Of(new(0, 2)),
        Capitals => InCapitals(_corpus.Of(new(1, 2))),
        _ => PartOf([.. _corpus.Of(new(0, 2)).Span, .. InCapitals(_corpus.Of(new(1, 2)))], worker, workers),
    };

    public ReadOnlyMemory<long> Validation(string text) => text switch
    {
        Capitals => InCapitals(_corpus.Validation),
        Mixed => (long[])[.. _corpus.Validation.Span, .. InCapitals(_corpus.Validation)],
        _ => _corpus.Validation,
    };

    private static long[] PartOf(long[] tokens, int worker, int workers) =>
        tokens[(tokens.Length / workers * worker)..(tokens.Length / workers * (worker + 1))];

    private long[] InCapitals(ReadOnlyMemory<long> tokens) =>
        _corpus.Tokenizer.Encode(_corpus.Tokenizer.Decode(tokens.ToArray()).ToUpperInvariant());
}
