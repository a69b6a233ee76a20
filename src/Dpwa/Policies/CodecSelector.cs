namespace Dpwa.Policies;

/// <summary>
/// Decides for each peer whether raw values or quantized differences cross. Differences pay if the link holds exchanges back: two raw
/// models take more than 5 % of a step, and quantized ones less than half as long. On a fast link, encoding takes longer than sending.
/// </summary>
/// <param name="configured">The codec of the options.</param>
/// <param name="rawBytes">The size of the model.</param>
/// <param name="quantizedBytes">The size of its encoded difference.</param>
/// <param name="steps">The duration of the steps.</param>
internal sealed class CodecSelector(PayloadCodec configured, long rawBytes, long quantizedBytes, StepTimer steps)
{
    /// <summary>One of so many exchanges uses the other codec, because the link may have changed.</summary>
    private const int ProbeEvery = 32;

    /// <summary>In bytes of a model per second: what a core encodes and decodes at best, and a rate that any core exceeds.</summary>
    private const double MaxCodingSpeed = 600e6, MinCodingSpeed = 150e6;

    /// <summary>A raw model that crosses in less time is not worth encoding, however short the steps are.</summary>
    private static readonly TimeSpan MinTime = TimeSpan.FromMilliseconds(2);

    /// <summary>The time for a raw model from which it is worth rounding the final mean.</summary>
    private static readonly TimeSpan MinMergeTime = TimeSpan.FromSeconds(5);

    /// <summary>The size of the optimizer's state if it crosses with the model at present, and could be quantized; otherwise, 0.</summary>
    public long OptimizerBytes { get; set; }

    /// <summary>Whether the link has limited the last quantized exchange to a fragment.</summary>
    public bool AreDifferencesDivided { get; set; }

    /// <summary>Returns true if an exchange is quantized: one side wants it, and nothing forbids it.</summary>
    /// <param name="one">The wish of one side.</param>
    /// <param name="other">That of the other side.</param>
    /// <param name="action">The action. A takeover needs exact values.</param>
    /// <param name="isInMemory">Whether the two read each other's memory, so that nothing crosses.</param>
    public static bool AgreeToQuantize(PayloadCodec one, PayloadCodec other, ExchangeAction action, bool isInMemory) =>
        (one == PayloadCodec.Difference || other == PayloadCodec.Difference)
        && one != PayloadCodec.Float32
        && other != PayloadCodec.Float32
        && action == ExchangeAction.Average
        && !isInMemory;

    /// <summary>Returns true if this worker asks for quantized differences on a link, apart from probes; otherwise, false.</summary>
    public bool PrefersQuantized(in LinkSpeed link) => configured == PayloadCodec.Auto
        ? IsSlow(link) && (IsRawHopeless(link) || AreDifferencesFaster(link))
        : configured == PayloadCodec.Difference;

    /// <summary>Returns true if the final merge should send differences on a link: exact values would keep the user waiting.</summary>
    /// <param name="link">The speed of the link.</param>
    /// <param name="stepsPerModel">The steps in which all exchanges together cover the model. If they overlap, only that tells.</param>
    public bool PrefersDifferencesInMerge(in LinkSpeed link, double stepsPerModel)
    {
        double rate = AreDifferencesDivided ? quantizedBytes / (stepsPerModel * steps.Step.TotalSeconds) : link.RateOf(isQuantized: false);
        return link.IsKnown && PrefersQuantized(link) && rawBytes / rate > MinMergeTime.TotalSeconds;
    }

    /// <summary>Returns this worker's wish for the next exchange on a link. <see cref="PayloadCodec.Auto"/> accepts either.</summary>
    public PayloadCodec WishFor(in LinkSpeed link)
    {
        // Only a raw exchange brings a distant peer back, or shows that it is an outlier.
        if (link.IsDistant)
            return PayloadCodec.Float32;
        if (configured != PayloadCodec.Auto || !IsSlow(link))
            return configured;

        // The first probe comes early, because the first exchange also waits for fresh memory and for the compiler.
        bool isProbeDue = link.Transfers % ProbeEvery == 2;
        return PrefersQuantized(link) ? isProbeDue && !IsRawHopeless(link) ? PayloadCodec.Float32 : PayloadCodec.Difference
            : isProbeDue && link.Raw < MaxCodingSpeed / 2 ? PayloadCodec.Difference
            : PayloadCodec.Auto;
    }

    /// <summary>
    /// Returns true if even differences cross in fragments, far more slowly than a core encodes them. The rates of exchanges that share a
    /// link vary too much to be compared, and a raw probe would only take eight times as long.
    /// </summary>
    private bool IsRawHopeless(in LinkSpeed link) =>
        AreDifferencesDivided && link.Quantized > 0 && quantizedBytes / link.Quantized > 4 * rawBytes / MinCodingSpeed;

    private bool AreDifferencesFaster(in LinkSpeed link) =>
        link is { Quantized: > 0, Raw: > 0 } ? 2 * quantizedBytes / link.Quantized < rawBytes / link.Raw : link.Raw < MinCodingSpeed;

    private bool IsSlow(in LinkSpeed link) =>
        link.IsKnown && steps.Step > TimeSpan.Zero
        && (rawBytes + OptimizerBytes) / link.RateOf(isQuantized: false) > Math.Max(MinTime.TotalSeconds, steps.Budget.TotalSeconds / 2);
}
