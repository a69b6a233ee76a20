using System.Text;

namespace Dpwa.Benchmarks.Learning.Language;

/// <summary>
/// Assigns one token to each character. Tokens are in the order of code points, so all workers that read the same text
/// use the same tokens.
/// </summary>
/// <remarks>A character is a Unicode scalar value, never half of a surrogate pair.</remarks>
internal sealed class CharTokenizer
{
    private readonly Rune[] _characters;
    private readonly Dictionary<Rune, int> _tokens;

    /// <summary>Creates a tokenizer for the characters of <paramref name="text"/>.</summary>
    public CharTokenizer(string text)
    {
        ArgumentNullException.ThrowIfNull(text);
        _characters = [.. text.EnumerateRunes().Distinct().Order()];
        _tokens = _characters.Index().ToDictionary(c => c.Item, c => c.Index);
    }

    /// <summary>The number of tokens.</summary>
    public int Count => _characters.Length;

    /// <summary>Returns the tokens of a text, each in [0, <see cref="Count"/>).</summary>
    /// <exception cref="InvalidDataException">The tokenizer does not know a character of the text.</exception>
    public long[] Encode(string text)
    {
        ArgumentNullException.ThrowIfNull(text);
        return [.. text.EnumerateRunes().Select(c => _tokens.TryGetValue(c, out int token)
            ? token
            : throw new InvalidDataException($"The character '{c}' (U+{c.Value:X4}) is not in the model's vocabulary."))];
    }

    /// <summary>Returns the text of some tokens.</summary>
    /// <exception cref="IndexOutOfRangeException">A token is out of range.</exception>
    public string Decode(IEnumerable<long> tokens)
    {
        ArgumentNullException.ThrowIfNull(tokens);
        return string.Concat(tokens.Select(token => _characters[token].ToString()));
    }
}
