using System.Text.RegularExpressions;
using Microsoft.VisualBasic.FileIO;

namespace Dpwa.Tests.Paths;

/// <summary>A question as the indices of its words, and its intent.</summary>
internal sealed record Question(int[] Words, int Intent);

/// <summary>Banking77 as bags of words. About half of the words occur in at most three questions.</summary>
internal sealed partial class Questions
{
    private readonly Dictionary<string, int> _words = [];
    private readonly Dictionary<string, int> _intents = [];

    public Questions(string folder)
    {
        Training = Read(Path.Combine(folder, "train.csv"));
        Test = Read(Path.Combine(folder, "test.csv"));

        // The file is sorted by intent.
        new Random(0).Shuffle(Training);
        var counts = Training.SelectMany(question => question.Words).CountBy(word => word).ToDictionary();
        TestWithRareWords = Array.FindAll(Test, question => question.Words.Any(word => counts.GetValueOrDefault(word) is > 0 and <= 3));
    }

    public Question[] Training { get; }

    public Question[] Test { get; }

    /// <summary>The questions that depend on an embedding which only a few steps have trained.</summary>
    public Question[] TestWithRareWords { get; }

    public int Words => _words.Count;

    public int Intents => _intents.Count;

    [GeneratedRegex("[a-z]+")]
    private static partial Regex Word();

    private static int IndexOf(string name, Dictionary<string, int> known)
    {
        known.TryAdd(name, known.Count);
        return known[name];
    }

    private Question[] Read(string file)
    {
        using var parser = new TextFieldParser(file) { Delimiters = [","] };
        _ = parser.ReadFields();
        List<Question> questions = [];
        while (parser.ReadFields() is [string text, string intent])
        {
            int[] words = [.. Word().Matches(text.ToLowerInvariant()).Select(word => IndexOf(word.Value, _words))];
            questions.Add(new Question(words, IndexOf(intent, _intents)));
        }

        return [.. questions];
    }
}
