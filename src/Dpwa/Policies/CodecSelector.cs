namespace Dpwa.Policies;

/// <summary>
/// Decides whether raw values or quantized differences cross. Differences pay if the network holds exchanges back: two raw exchanges take
/// more than 5 % of a step, and a quantized one takes less than half as long. On a fast network, encoding takes longer than sending.
/// </summary>
/// <param name="configured">The codec of the options, or <see cref="PayloadCodec.Float32"/> if the model cannot be quantized.</param>
/// <param name="modelBytes">The size of the model.</param>
/// <param name="steps">The duration of the steps.</param>
internal sealed class CodecSelector(PayloadCodec configured, long modelBytes, StepTimer steps)
{
    /// <summary>One of so many exchanges uses the other codec, because the network may have changed.</summary>
    private const int ProbeEvery = 20;

    /// <summary>A core encodes and decodes at least so many bytes of a model in a second; usually three times as many.</summary>
    private const double MinCodingSpeed = 200e6;

    /// <summary>An exchange that is shorter costs little, even if the other codec would take much less.</summary>
    private static readonly TimeSpan Long = TimeSpan.FromMilliseconds(500);

    /// <summary>
    /// The peers that are too far away for 4 bits. Only a raw exchange brings them back, or shows that they are outliers.
    /// </summary>
    private readonly HashSet<ulong> _distant = [];
    private TimeSpan _raw, _quantized;
    private int _exchanges;
    private bool _hasRetriedRaw;

    /// <summary>Whether this worker asks for quantized differences, apart from probes.</summary>
    public bool PrefersQuantized => configured == PayloadCodec.Auto
        ? IsNetworkSlow && _quantized > TimeSpan.Zero && 2 * _quantized < _raw
        : configured == PayloadCodec.Difference;

    private bool IsNetworkSlow => steps.Step > TimeSpan.Zero && 2 * _raw > steps.Budget;

    /// <summary>
    /// Whether a raw probe would cost much. The first exchange alone does not show that, because it also waits for fresh memory
    /// and for the compiler. It counts only if quantized ones, too, take longer than their coding explains.
    /// </summary>
    private bool IsNetworkVerySlow =>
        _raw > Long && _raw > 5 * _quantized && (_hasRetriedRaw || _quantized.TotalSeconds > modelBytes / MinCodingSpeed);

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

    /// <summary>Returns this worker's wish for the next exchange with a peer. <see cref="PayloadCodec.Auto"/> accepts either.</summary>
    public PayloadCodec WishFor(ulong peer)
    {
        if (_distant.Contains(peer))
            return PayloadCodec.Float32;
        if (configured != PayloadCodec.Auto || !IsNetworkSlow)
            return configured;
        bool isProbeDue = _exchanges % ProbeEvery == 3;
        if (2 * _quantized >= _raw)
            return isProbeDue && _raw > Long ? PayloadCodec.Difference : PayloadCodec.Auto;
        bool probesRaw = IsNetworkVerySlow ? _exchanges % (10 * ProbeEvery) == 0 : isProbeDue;
        return probesRaw ? PayloadCodec.Float32 : PayloadCodec.Difference;
    }

    /// <summary>Notes how long an exchange over the network has taken, or after how long it has timed out.</summary>
    public void Measured(TimeSpan duration, bool isQuantized)
    {
        _exchanges++;
        _hasRetriedRaw |= !isQuantized && _quantized > TimeSpan.Zero;

        // The estimate is the duration without other delays, so it falls at once and rises slowly.
        ref TimeSpan estimate = ref isQuantized ? ref _quantized : ref _raw;
        estimate = estimate == TimeSpan.Zero || duration < 1.25 * estimate ? duration : 1.25 * estimate;
    }

    /// <summary>Notes whether a peer was too far away for a quantized exchange.</summary>
    public void SetDistant(ulong peer, bool isDistant) => _ = isDistant ? _distant.Add(peer) : _distant.Remove(peer);
}
