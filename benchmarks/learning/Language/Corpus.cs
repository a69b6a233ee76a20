namespace Dpwa.Benchmarks.Learning.Language;

/// <summary>
/// A text as tokens. The first nine tenths are for training, with a separate part for each worker; the last tenth is
/// for validation and the same for all.
/// </summary>
internal sealed class Corpus
{
    private readonly long[] _tokens;
    private readonly int _trained;

    /// <summary>Creates a corpus from a text.</summary>
    /// <param name="text">The text, with \n as line endings.</param>
    public Corpus(string text)
    {
        Tokenizer = new CharTokenizer(text);
        _tokens = Tokenizer.Encode(text);
        _trained = (int)(_tokens.Length * 9L / 10);
    }

    /// <summary>The tokenizer for this text.</summary>
    public CharTokenizer Tokenizer { get; }

    /// <summary>The part for validation, on which no worker trains.</summary>
    public ReadOnlyMemory<long> Validation => _tokens.AsMemory(_trained);

    /// <summary>Loads a text file.</summary>
    public static Corpus Load(string file) => new(File.ReadAllText(file).ReplaceLineEndings("\n"));

    /// <summary>
    /// Returns the part on which a worker trains. Parts are contiguous, so workers see different chapters. They do not
    /// overlap, and together they cover everything except <see cref="Validation"/>.
    /// </summary>
    public ReadOnlyMemory<long> Of(DataShard shard)
    {
        int start = (int)((long)_trained * shard.Rank / shard.WorldSize);
        int end = (int)((long)_trained * (shard.Rank + 1) / shard.WorldSize);
        return _tokens.AsMemory(start, end - start);
    }
}
