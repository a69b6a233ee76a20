namespace Dpwa.Model;

/// <summary>
/// The part of a model that the trainer has just published, if it has no time for all of it. The model is divided into 2^level windows,
/// and the common clock names one, so that two workers that meet have the same fresh blocks.
/// </summary>
/// <remarks>
/// The bits of the tick are reversed (a van der Corput sequence). So the windows of one tick at different levels contain each other.
/// </remarks>
/// <param name="Tick">The number of exchanging steps by the common clock, modulo 2^16.</param>
/// <param name="Level">0 for the whole model.</param>
internal readonly record struct CopyWindow(ushort Tick, ushort Level)
{
    public const int MaxLevel = 16;

    /// <summary>Workers whose ticks differ by no more are in step: the one ahead has just published the other's window, too.</summary>
    private const int MaxLead = 2;

    public CopyWindow Previous => this with { Tick = (ushort)(Tick - 1) };

    /// <summary>
    /// Returns true if the clock has skipped the tick before this one; otherwise, false. That happens when peers pull it ahead, and they
    /// may still be at that tick.
    /// </summary>
    public bool HasSkippedSince(CopyWindow last) => Tick != last.Tick && Previous.Tick != last.Tick;

    /// <summary>Returns the window that is the freshest in both of two workers.</summary>
    public static CopyWindow Common(CopyWindow asking, CopyWindow answering)
    {
        bool isAnswererBehind = (short)(asking.Tick - answering.Tick) is > 0 and <= MaxLead;
        bool followsAnswerer = asking.Level == 0 || (answering.Level > 0 && isAnswererBehind);
        return new(followsAnswerer ? answering.Tick : asking.Tick, Math.Max(asking.Level, answering.Level));
    }

    /// <summary>Returns the blocks of the window; at least one.</summary>
    public ModelRange In(ParameterLayout layout)
    {
        int blocks = layout.Grid.ModelCount, level = Math.Min(Level, Math.Min(MaxLevel, int.Log2(blocks)));
        long index = 0;
        for (int bit = 0; bit < level; bit++)
            index = 2 * index + (Tick >> bit & 1);
        return layout.Range((int)(index * blocks >> level), (int)((index + 1) * blocks >> level));
    }
}
