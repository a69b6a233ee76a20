using System.Reflection;

namespace Dpwa.Examples.CharGpt.Text;

/// <summary>
/// A text as tokens. The first nine tenths are for training, with a separate part for each worker; the last tenth is
/// for validation and the same for all.
/// </summary>
public sealed class Corpus
{
    private readonly long[] _tokens;
    private readonly int _trained;

    /// <summary>Creates a corpus from a text.</summary>
    /// <param name="text">The text, with \n as line endings.</param>
    /// <param name="description">A short description for users.</param>
    public Corpus(string text, string description)
    {
        Description = description;
        Tokenizer = new CharTokenizer(text);
        _tokens = Tokenizer.Encode(text);
        _trained = (int)(_tokens.Length * 9L / 10);
    }

    /// <summary>A short description for users.</summary>
    public string Description { get; }

    /// <summary>The tokenizer for this text.</summary>
    public CharTokenizer Tokenizer { get; }

    /// <summary>The number of characters, including the validation part.</summary>
    public int Length => _tokens.Length;

    /// <summary>The part for validation, on which no worker trains.</summary>
    public ReadOnlyMemory<long> Validation => _tokens.AsMemory(_trained);

    /// <summary>
    /// Loads a text file. If <paramref name="file"/> is null, loads the embedded documentation of this repository.
    /// </summary>
    /// <exception cref="CharGptException">The file cannot be read.</exception>
    public static Corpus Load(string? file)
    {
        if (file is null)
            return new(Documentation(), "the documentation of this repository");
        try
        {
            return new(File.ReadAllText(file).ReplaceLineEndings("\n"), Path.GetFileName(file));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new CharGptException($"Cannot read the text '{file}': {e.Message}", e);
        }
    }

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

    private static string Documentation()
    {
        Assembly self = typeof(Corpus).Assembly;
        return string.Concat(
            self.GetManifestResourceNames()
                .Where(n => n.StartsWith("text/", StringComparison.Ordinal))
                .Order(StringComparer.Ordinal)
                .Select(name =>
                {
                    using var reader = new StreamReader(self.GetManifestResourceStream(name)!);
                    return reader.ReadToEnd().ReplaceLineEndings("\n");
                }));
    }
}
