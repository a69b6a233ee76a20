namespace Dpwa;

/// <summary>Specifies how parameters are encoded for an exchange over the network.</summary>
public enum PayloadCodec : byte
{
    /// <summary>
    /// Chooses for each peer. Quantized differences are used if sending the raw model twice would take more than 5 % of a
    /// training step and quantizing is much faster. This is the default.
    /// </summary>
    Auto,

    /// <summary>Always sends raw values. Despite the name, each tensor keeps its own element type.</summary>
    Float32,

    /// <summary>
    /// Sends the difference between the two models, quantized to 4 bits per value, which is about an eighth of float32. The
    /// stochastic rounding is unbiased (Moniqua, arXiv 2002.11787).
    /// </summary>
    Difference,
}
