namespace Dpwa.Benchmarks.Learning.Language;

/// <summary>The size of a <see cref="Gpt"/>.</summary>
/// <param name="Vocabulary">The number of tokens.</param>
/// <param name="Context">The maximum number of characters that the model sees, including the current one.</param>
/// <param name="Layers">The number of blocks.</param>
/// <param name="Heads">The number of attention heads per block. It must divide <paramref name="Embed"/>.</param>
/// <param name="Embed">The embedding size.</param>
internal sealed record GptShape(int Vocabulary, int Context, int Layers, int Heads, int Embed);
