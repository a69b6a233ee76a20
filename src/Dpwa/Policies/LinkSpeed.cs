namespace Dpwa.Policies;

/// <summary>
/// The measured speed of the link to one peer: the bytes per second that the other side has received, with each codec. A rate of 0 is
/// unknown. In single precision, because a large simulation has a million of them.
/// </summary>
/// <param name="Raw">The rate of raw values.</param>
/// <param name="Quantized">The rate of encoded differences, which the processors may limit before the link does.</param>
/// <param name="Transfers">The number of measurements, modulo 256.</param>
/// <param name="IsDistant">Whether the peer's model is too far away for 4 bits.</param>
internal readonly record struct LinkSpeed(float Raw, float Quantized, byte Transfers, bool IsDistant)
{
    public bool IsKnown => Raw > 0 || Quantized > 0;

    /// <summary>Returns the rate with a codec; that with the other one if it is unknown.</summary>
    public double RateOf(bool isQuantized) => (isQuantized && Quantized > 0) || Raw == 0 ? Quantized : Raw;

    /// <summary>Returns the estimate after a transfer.</summary>
    /// <param name="bytes">The bytes that have crossed in one direction.</param>
    /// <param name="duration">The time until they were confirmed, or until the transfer timed out.</param>
    /// <param name="roundTrip">The round-trip time, which any transfer takes.</param>
    /// <param name="isQuantized">The codec.</param>
    public LinkSpeed After(long bytes, TimeSpan duration, TimeSpan roundTrip, bool isQuantized)
    {
        // A short transfer shows only a lower bound. The next one may be a few times as long.
        double seconds = Math.Max((duration - roundTrip).TotalSeconds, Math.Max(duration.TotalSeconds / 4, 1e-7));
        float known = isQuantized ? Quantized : Raw, rate = (float)(bytes / seconds);

        // Anything can delay a transfer for a moment, but nothing speeds it up. So after a short one, the estimate falls only half-way.
        rate = rate >= known || seconds > 1 ? rate : MathF.Sqrt(rate) * MathF.Sqrt(known);
        return (isQuantized ? this with { Quantized = rate } : this with { Raw = rate }) with { Transfers = (byte)(Transfers + 1) };
    }
}
