namespace Dpwa.Policies;

/// <summary>
/// Decides for each peer whether to send raw values or quantized differences. Quantizing pays off if sending the raw model
/// twice takes more than 5 % of a step, and the quantized transfer is at least twice as fast. On a fast link, encoding
/// takes longer than sending.
/// </summary>
/// <param name="configured">The codec of the options.</param>
/// <param name="rawBytes">The size of the model.</param>
/// <param name="quantizedBytes">The size of its encoded difference.</param>
/// <param name="steps">The duration of the steps.</param>
internal sealed class CodecSelector(PayloadCodec configured, long rawBytes, long quantizedBytes, StepTimer steps)
{
    /// <summary>One in this many exchanges probes the other codec, because the link speed may have changed.</summary>
    private const int ProbeEvery = 32;

    /// <summary>Upper and lower bounds on the speed at which one core encodes and decodes, in model bytes per second.</summary>
    private const double MaxCodingSpeed = 600e6, MinCodingSpeed = 150e6;

    /// <summary>A model that can be sent raw in less than this time is not worth encoding, however short the steps are.</summary>
    private static readonly TimeSpan MinTime = TimeSpan.FromMilliseconds(2);

    /// <summary>The final mean is rounded only if sending the raw model would take longer than this.</summary>
    private static readonly TimeSpan MinMergeTime = TimeSpan.FromSeconds(5);

    /// <summary>Whether the link has limited the last quantized exchange to a fragment.</summary>
    public bool AreDifferencesDivided { get; set; }

    /// <summary>Returns true if an exchange is quantized: one side wants it, and nothing forbids it.</summary>
    /// <param name="one">The codec that one side requests.</param>
    /// <param name="other">The codec that the other side requests.</param>
    /// <param name="action">The action. A state transfer needs exact values.</param>
    /// <param name="isInMemory">Whether the workers use shared memory, so that nothing is sent.</param>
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

    /// <summary>Returns true if the final merge should send differences on a link, because exact values would take too long.</summary>
    /// <param name="link">The speed of the link.</param>
    /// <param name="stepsPerModel">
    /// The number of steps per average of the whole model. It is the only reliable measure of speed when exchanges overlap.
    /// </param>
    public bool PrefersDifferencesInMerge(in LinkSpeed link, double stepsPerModel)
    {
        double rate = AreDifferencesDivided ? quantizedBytes / (stepsPerModel * steps.Step.TotalSeconds) : link.RateOf(isQuantized: false);
        return link.IsKnown && PrefersQuantized(link) && rawBytes / rate > MinMergeTime.TotalSeconds;
    }

    /// <summary>Returns the codec to request for the next exchange on a link. <see cref="PayloadCodec.Auto"/> accepts either.</summary>
    public PayloadCodec WishFor(in LinkSpeed link)
    {
        // A peer that is too far away to quantize needs raw values, to be averaged or identified as an outlier.
        if (link.IsDistant)
            return PayloadCodec.Float32;
        if (configured != PayloadCodec.Auto || !IsSlow(link))
            return configured;

        // Probe early, because the first measurement includes page faults and JIT compilation.
        bool isProbeDue = link.Transfers % ProbeEvery == 2;
        return PrefersQuantized(link) ? isProbeDue && !IsRawHopeless(link) ? PayloadCodec.Float32 : PayloadCodec.Difference
            : isProbeDue && link.Raw < MaxCodingSpeed / 2 ? PayloadCodec.Difference
            : PayloadCodec.Auto;
    }

    /// <summary>
    /// Returns true if the link is so slow that even differences are fragmented, so that probing raw values is pointless.
    /// The probe would take eight times as long, and the rates of overlapping exchanges are too noisy to compare.
    /// </summary>
    private bool IsRawHopeless(in LinkSpeed link) =>
        AreDifferencesDivided && link.Quantized > 0 && quantizedBytes / link.Quantized > 4 * rawBytes / MinCodingSpeed;

    private bool AreDifferencesFaster(in LinkSpeed link) =>
        link is { Quantized: > 0, Raw: > 0 } ? 2 * quantizedBytes / link.Quantized < rawBytes / link.Raw : link.Raw < MinCodingSpeed;

    private bool IsSlow(in LinkSpeed link) =>
        link.IsKnown && steps.Step > TimeSpan.Zero
        && rawBytes / link.RateOf(isQuantized: false) > Math.Max(MinTime.TotalSeconds, steps.Budget.TotalSeconds / 2);
}
