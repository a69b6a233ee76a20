namespace Dpwa.Model;

/// <summary>
/// The part of the model that a step publishes when copying all of it would take too long. The model is divided into
/// 2^level <i>windows</i>, and the shared clock selects one, so that two workers have the same fresh blocks when they
/// exchange.
/// </summary>
/// <remarks>
/// The index is the bit-reversed tick (a van der Corput sequence), so the windows of one tick at different levels are
/// nested.
/// </remarks>
/// <param name="Tick">The shared clock, counted in steps with an exchange, modulo 2^16.</param>
/// <param name="Level">The base-2 logarithm of the number of windows; 0 for the whole model.</param>
internal readonly record struct CopyWindow(ushort Tick, ushort Level)
{
    public const int MaxLevel = 16;

    /// <summary>The largest difference of ticks at which the leading worker has recently published the other's window too.</summary>
    private const int MaxLead = 2;

    public CopyWindow Previous => this with { Tick = (ushort)(Tick - 1) };

    /// <summary>
    /// Returns true if the clock has skipped the tick before this one; otherwise, false. That happens when peers pull it ahead, and they
    /// may still be at that tick.
    /// </summary>
    public bool HasSkippedSince(CopyWindow last) => Tick != last.Tick && Previous.Tick != last.Tick;

    /// <summary>Returns the most recent window that both workers have published.</summary>
    public static CopyWindow Common(CopyWindow asking, CopyWindow answering)
    {
        bool isAnswererBehind = (short)(asking.Tick - answering.Tick) is > 0 and <= MaxLead;
        bool followsAnswerer = asking.Level == 0 || (answering.Level > 0 && isAnswererBehind);
        return new(followsAnswerer ? answering.Tick : asking.Tick, Math.Max(asking.Level, answering.Level));
    }

    /// <summary>Returns the blocks of the window; at least one.</summary>
    public ModelRange In(ParameterLayout layout)
    {
        int blocks = layout.Grid.Count, level = Math.Min(Level, Math.Min(MaxLevel, int.Log2(blocks)));
        long index = 0;
        for (int bit = 0; bit < level; bit++)
            index = 2 * index + (Tick >> bit & 1);
        return layout.Range((int)(index * blocks >> level), (int)((index + 1) * blocks >> level));
    }
}
