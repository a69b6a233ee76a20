using Dpwa.Membership;

namespace Dpwa.Tests.Membership;

/// <summary>Tests which differences make other data. Each holds for many datasets, because sketches can differ by chance.</summary>
public sealed class DataFieldTests
{
    private const int Datasets = 50;
    private const float Ignored = -100;

    /// <summary>For each change, the sample with a number in the first worker, or in the second one.</summary>
    private static readonly Dictionary<string, Func<Random, int, bool, float[]>> Tokens = new()
    {
        ["a date amid the text"] = (random, _, other) => [.. Text(random, 5), .. Date(other), .. Text(random, 8)],
        ["a longer date"] = (random, _, other) => [1, 2, .. Date(other), .. Repeat(7, other ? 2 : 0), 3, 4, .. Text(random, 3)],
        ["a longer date before the cut"] = (random, _, other) => [.. Repeat(7, other ? 3 : 1).Concat(Text(random, 40)).Take(40)],
        ["a time in each sample"] = (random, number, other) => [.. Text(random, 20), number + (other ? 50 : 0), .. Text(random, 20)],
        ["a longer masked prompt"] = (random, _, other) => [.. Repeat(Ignored, random.Next(10, 30) + (other ? 1 : 0)), .. Text(random, 1)],
        ["less padding"] = (random, _, other) => [.. Repeat(1, random.Next(10, 16) + (other ? 1 : 0)).Concat(Repeat(0, 16)).Take(16)],
        ["other: classes"] = (_, number, other) => [(number + (other ? 1 : 0)) % 8],
        ["other: two of 32 classes"] = (_, number, other) => [other && number < 2 ? 1 - number : number],
        ["other: one-hot classes"] = (_, number, other) => [.. OneHot((number + (other ? 1 : 0)) % 8, 8)],
        ["other: answers"] = (_, number, other) => [.. Repeat(Ignored, 20 + number), 5, 6, 10 + (number + (other ? 1 : 0)) % 4, 2],
        ["other: tags"] = (random, _, other) =>
            [.. Text(random, 20).Select(token => token % 4 > 0 ? 0 : (token % 7 + (other ? 1 : 0)) % 7)],
        ["other: texts"] = (random, _, other) => [.. Text(random, 100).Skip(other ? 50 : 0).Take(50)],
        ["other: questions after a long prompt"] = (random, _, other) =>
            [.. Text(new Random(Datasets), 500).Concat(Text(random, 10).Skip(other ? 5 : 0).Take(5)).Select(token => token % 100)],
    };

    private static readonly Dictionary<string, Func<Random, int, bool, float[]>> Numbers = new()
    {
        ["half precision"] = (random, _, other) => [.. Image(random).Select(pixel => other ? (float)(Half)pixel : pixel)],
        ["noise"] = (random, number, other) => [.. Image(random).Zip(Image(new Random(number)), (x, noise) => other ? x + noise / 10 : x)],
        ["other: images"] = (random, _, other) => Image(new Random(random.Next() + (other ? 7919 : 0))),
        ["other: constant"] = (_, _, other) => [other ? -2 : 2],
        ["other: scale"] = (random, _, other) => [.. Image(random).Select(pixel => other ? 255 * pixel : pixel)],
        ["other: classes as floats"] = (_, number, other) => [other && number < 2 ? 1 - number : number],
    };

    public static TheoryData<string> ChangesOfTokens => [.. Tokens.Keys];

    public static TheoryData<string> ChangesOfNumbers => [.. Numbers.Keys];

    [Theory]
    [MemberData(nameof(ChangesOfTokens))]
    public void Only_other_samples_or_labels_make_other_tokens(string change) => AssertVerdict(change, Tokens[change], isNumeric: false);

    [Theory]
    [MemberData(nameof(ChangesOfNumbers))]
    public void Only_other_samples_make_other_numbers(string change) => AssertVerdict(change, Numbers[change], isNumeric: true);

    [Theory]
    [InlineData("length", "length")]
    [InlineData("[1]", "length")]
    [InlineData("position_ids", "positions")]
    [InlineData("[2]", "mask")]
    [InlineData("weights", "mask of floats")]
    public void A_field_that_a_longer_date_shifts_makes_no_other_data(string name, string kind)
    {
        Assert.True(new ExperimentDifferences(Read(dateLength: 3), Read(dateLength: 4)).IsEmpty);

        Fingerprint[] Read(int dateLength)
        {
            var random = new Random(1);
            float[][] texts = [.. Enumerable.Range(0, 32).Select(_ => Repeat(7, dateLength).Concat(Text(random, 30)).Take(32).ToArray())];
            float[][] shifted = [.. Enumerable.Range(0, 32).Select(number => Shifted(prompt: dateLength + 5 + number % 3))];
            return [.. DataField.FingerprintsOf([new("text", IsNumeric: false, texts), new(name, kind == "mask of floats", shifted)])];
        }

        float[] Shifted(int prompt) => kind switch
        {
            "length" => [prompt],
            "positions" => [.. Enumerable.Range(0, prompt).Select(position => (float)position)],
            _ => [.. Repeat(0, prompt).Concat(Repeat(1, 2)).Concat(Repeat(0, 32)).Take(32)],
        };
    }

    [Theory]
    [InlineData("day", false)]
    [InlineData("label", true)]
    [InlineData("[1]", true)]
    public void A_field_that_is_equal_in_all_samples_counts_only_if_it_may_be_the_label(string name, bool differs) =>
        Assert.Equal(differs, new ExperimentDifferences(Fingerprints(name, [[0], [0]]), Fingerprints(name, [[1], [1]])).HasOtherData);

    [Fact]
    public void Two_rare_tags_that_are_swapped_make_other_data()
    {
        float[][] tags = [.. Enumerable.Range(0, 32).Select(i => new float[] { 0, i % 5, 0, 1, 2, i % 3, i == 9 ? 7 : 0 })];
        float[][] swapped = [.. tags.Select(sample => sample.Select(tag => tag == 7 ? 8 : tag).ToArray())];

        Assert.True(new ExperimentDifferences(Fingerprints("labels", tags), Fingerprints("labels", swapped)).HasOtherData);
    }

    [Fact]
    public void The_label_of_a_wide_row_comes_first()
    {
        DataField[] row = [.. Enumerable.Range(1, 26).Select(column => $"C{column}").Append("label").Select(Column)];

        Assert.Equal("label", DataField.FingerprintsOf(row).First().Name);

        static DataField Column(string name) => new(name, IsNumeric: false, [[0], [1]]);
    }

    [Theory]
    [InlineData(0.3f, 0.2, false)]
    [InlineData(0f, 0.2, true)]
    [InlineData(0.3f, 1, true)]
    public void Quantized_weights_may_differ_by_their_error(float error, double noise, bool differs)
    {
        float[] weights = [.. Enumerable.Range(0, Fingerprint.MaxCount).Select(index => MathF.Sin(index))];
        float[] rounded = [.. weights.Select((weight, index) => weight + (float)(noise * Math.Cos(index * index)))];
        var quantized = new Fingerprint(FingerprintKind.FrozenWeights, "base", rounded) { QuantizationError = error };

        Fingerprint received = Fingerprint.From([quantized.ToSchema()]).Single();

        Assert.Equal(differs, new Fingerprint(FingerprintKind.FrozenWeights, "base", weights).DifferenceFrom(received) is not null);
    }

    [Theory]
    [InlineData("bfloat16", false)]
    [InlineData("int8", false)]
    [InlineData("float8", false)]
    [InlineData("fine-tuned", true)]
    public void Rounded_weights_are_the_same_base_but_fine_tuned_ones_are_not(string change, bool differs)
    {
        int refusals = Enumerable.Range(0, Datasets).Count(seed =>
        {
            var random = new Random(seed);
            float[] weights = [.. Enumerable.Range(0, Fingerprint.MaxCount).Select(_ => Gaussian(random))];
            float[] changed = [.. weights.Select(weight => change switch
            {
                "bfloat16" => Rounded(weight, bits: 8),
                "int8" => MathF.Round(weight * 127 / 5) * 5 / 127,
                "float8" => Rounded(weight, bits: 4),
                _ => weight + 0.02f * Gaussian(random),
            })];
            return Of(changed).DifferenceFrom(Of(weights)) is not null;
        });

        Assert.Equal(differs ? Datasets : 0, refusals);

        static Fingerprint Of(float[] values) => new(FingerprintKind.FrozenWeights, "base", values);
        static float Gaussian(Random random) => Enumerable.Range(0, 12).Sum(_ => random.NextSingle()) - 6;
        static float Rounded(float value, int bits) =>
            MathF.ScaleB(MathF.Round(MathF.ScaleB(value, bits - 1 - MathF.ILogB(value))), MathF.ILogB(value) + 1 - bits);
    }

    private static void AssertVerdict(string change, Func<Random, int, bool, float[]> sampleOf, bool isNumeric)
    {
        int refusals = Enumerable.Range(0, Datasets).Count(seed =>
            !new ExperimentDifferences(Read(seed, isOther: false), Read(seed, isOther: true)).IsEmpty);
        Assert.Equal(change.StartsWith("other:", StringComparison.Ordinal) ? Datasets : 0, refusals);

        Fingerprint[] Read(int seed, bool isOther)
        {
            var random = new Random(seed);
            return Fingerprints("x", [.. Enumerable.Range(0, 32).Select(number => sampleOf(random, number, isOther))], isNumeric);
        }
    }

    /// <summary>Returns the fingerprint of a field as a peer receives it, or none.</summary>
    private static Fingerprint[] Fingerprints(string name, float[][] samples, bool isNumeric = false) =>
        Fingerprint.From([.. DataField.FingerprintsOf([new DataField(name, isNumeric, samples)]).Select(one => one.ToSchema())]);

    private static float[] Text(Random random, int length) => [.. Enumerable.Range(0, length).Select(_ => random.Next(100, 30_000))];

    private static float[] Image(Random random) => [.. Enumerable.Range(0, 256).Select(_ => random.NextSingle())];

    private static float[] Date(bool isNextDay) => isNextDay ? [2027, 1, 1] : [2026, 12, 31];

    private static IEnumerable<float> Repeat(float token, int count) => Enumerable.Repeat(token, count);

    private static IEnumerable<float> OneHot(int index, int length) => Enumerable.Range(0, length).Select(one => one == index ? 1f : 0);
}
