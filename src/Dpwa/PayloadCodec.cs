namespace Dpwa;

/// <summary>How two workers send each other their models over a network.</summary>
public enum PayloadCodec : byte
{
    /// <summary>
    /// Raw values, or only their differences if the link holds exchanges back: if two exchanges take more than 5 % of a step.
    /// </summary>
    Auto,

    /// <summary>Always raw values, in the type of each tensor.</summary>
    Float32,

    /// <summary>
    /// Always the difference of the two models, rounded to 4 bits a value: an eighth of float32. Rounding is random and right on
    /// average, so that the workers learn as well as with <see cref="Float32"/>.
    /// </summary>
    Difference,
}
