namespace Dpwa.Progress;

/// <summary>The history of a model, which every snapshot carries.</summary>
internal readonly record struct ModelVersion
{
    /// <summary>The number of steps, averaged like the model.</summary>
    public double Clock { get; init; }

    /// <summary>The weights that the training has started from.</summary>
    public InitialWeights InitialWeights { get; init; }

    /// <summary>Whether they are those of the first worker.</summary>
    public bool IsFromFirst { get; init; }

    /// <summary>The number of times that the program has loaded weights during the training, modulo 256.</summary>
    public byte Loads { get; init; }

    /// <summary>Whether the worker has lately missed most of its peers' one-way messages, so that its model lacks their steps.</summary>
    public bool IsIncomplete { get; init; }

    /// <summary>Returns true if this model has been loaded more recently than the other; otherwise, false.</summary>
    public bool IsLoadedAfter(in ModelVersion other) => (sbyte)(Loads - other.Loads) > 0;

    /// <summary>Returns true if both models descend from the same initial or loaded weights; otherwise, false.</summary>
    public bool HasStartOf(in ModelVersion other) => Loads == other.Loads && !InitialWeights.DifferFrom(other.InitialWeights);
}

/// <summary>Hashes of the initial parameters. Both are 0 if training has resumed from a checkpoint.</summary>
/// <param name="AtCreation">The hash when the worker was created, or when the program last said that it had loaded weights.</param>
/// <param name="AtFirstStep">The hash at the first <c>UpdateSend</c>.</param>
internal readonly record struct InitialWeights(uint AtCreation, uint AtFirstStep)
{
    /// <summary>
    /// Returns true if two workers started from different weights. If their weights were equal at creation and both have
    /// changed, they probably trained on a batch before the first <c>UpdateSend</c>, which does not count. If only one has
    /// changed, it loaded weights.
    /// </summary>
    public bool DifferFrom(InitialWeights other)
    {
        bool isUnknown = this == default || other == default;
        if (isUnknown || AtFirstStep == other.AtFirstStep)
            return false;
        return AtCreation != other.AtCreation || HasChanged != other.HasChanged;
    }

    private bool HasChanged => AtCreation != AtFirstStep;
}
