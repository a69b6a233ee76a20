namespace Dpwa.Policies;

/// <summary>
/// The measured speed of the link to one peer: the bytes per second that the other side has received, with each codec. A rate of 0 is
/// unknown. In single precision, because a large simulation has a million of them.
/// </summary>
/// <param name="Raw">The rate of raw values.</param>
/// <param name="Quantized">The rate of encoded differences, which may be limited by the CPU rather than the link.</param>
/// <param name="Transfers">The number of measurements, modulo 256.</param>
/// <param name="IsDistant">Whether the peer's model is too far away for 4 bits.</param>
internal readonly record struct LinkSpeed(float Raw, float Quantized, byte Transfers, bool IsDistant)
{
    public bool IsKnown => Raw > 0 || Quantized > 0;

    /// <summary>Returns the rate for a codec, or the other codec's rate if it has not been measured.</summary>
    public double RateOf(bool isQuantized) => (isQuantized && Quantized > 0) || Raw == 0 ? Quantized : Raw;

    /// <summary>Returns the estimate after a transfer.</summary>
    /// <param name="bytes">The number of bytes sent in one direction.</param>
    /// <param name="duration">The time until they were confirmed, or until the transfer timed out.</param>
    /// <param name="roundTrip">The round-trip time, which any transfer takes.</param>
    /// <param name="isQuantized">The codec.</param>
    public LinkSpeed After(long bytes, TimeSpan duration, TimeSpan roundTrip, bool isQuantized)
    {
        // A transfer dominated by latency gives only a lower bound, so the estimate is at most four times the raw rate.
        double seconds = Math.Max((duration - roundTrip).TotalSeconds, Math.Max(duration.TotalSeconds / 4, 1e-7));
        float known = isQuantized ? Quantized : Raw, rate = (float)(bytes / seconds);

        // Noise only ever slows a transfer. So after a short, slow one, the estimate falls only to the geometric mean.
        rate = rate >= known || seconds > 1 ? rate : MathF.Sqrt(rate) * MathF.Sqrt(known);
        return (isQuantized ? this with { Quantized = rate } : this with { Raw = rate }) with { Transfers = (byte)(Transfers + 1) };
    }
}
