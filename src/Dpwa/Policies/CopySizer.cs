using Dpwa.Model;

namespace Dpwa.Policies;

/// <summary>
/// Decides how much of the model to copy in each step: as much as takes a tenth of the step on the training thread, or a
/// quarter of it on a background thread with asynchronous staging.
/// </summary>
internal sealed class CopySizer(bool isOn, ParameterLayout layout, StepTimer steps)
{
    /// <summary>
    /// The fraction of a step that copying may take, and the lower fraction below which windows grow again (hysteresis).
    /// </summary>
    private const double MaxShare = 0.1, GrowthShare = 0.07;

    /// <summary>
    /// The same limits for a background thread. Averaging and correcting a window take three times as long as publishing
    /// it.
    /// </summary>
    private const double MaxBackgroundShare = 0.25, BackgroundGrowthShare = 0.18;

    /// <summary>A step copies the window that is due, and the one or two that exchanges have changed.</summary>
    private const double WindowsPerStep = 2.5;

    /// <summary>Copies up to this size are always allowed. They take a few milliseconds, much of which is fixed overhead.</summary>
    private const long MinBytes = 8 << 20;

    private readonly long _modelBytes = layout.PayloadLength;
    private double _secondsPerByte, _backgroundSecondsPerByte;
    private ushort _backgroundLevel;

    /// <summary>The level of the windows; see <see cref="CopyWindow"/>.</summary>
    public ushort Level { get => FixedLevel ?? field; private set; }

    /// <summary>The level in tests, because nothing takes time on a virtual clock; otherwise, null.</summary>
    public ushort? FixedLevel { get; set; }

    /// <summary>Records how long the training thread took to copy <paramref name="bytes"/> bytes.</summary>
    public void Measured(long bytes, TimeSpan duration)
    {
        Smooth(ref _secondsPerByte, bytes, duration);
        Resize();
    }

    /// <summary>Records how long a background thread took to publish <paramref name="bytes"/> bytes.</summary>
    public void MeasuredInBackground(long bytes, TimeSpan duration)
    {
        // Ignore reads of a small part of a window, which are not representative.
        if (bytes >= WindowBytes(_backgroundLevel) / 4)
            Smooth(ref _backgroundSecondsPerByte, bytes, duration);
        Resize();
    }

    /// <summary>
    /// Returns the window level for asynchronous staging, or null if no allowed window fits into
    /// <paramref name="capacity"/> bytes.
    /// </summary>
    public ushort? BackgroundLevel(long capacity)
    {
        int last = isOn ? Math.Min(CopyWindow.MaxLevel, int.Log2(layout.Grid.Count)) : 0;
        ushort level = FixedLevel ?? 0;
        while (level < last && (WindowBytes(level) > capacity || !FitsInBackground(level)))
            level++;
        _backgroundLevel = level;
        return WindowBytes(level) <= capacity ? level : null;
    }

    /// <summary>
    /// Updates a running mean, with a cap on samples, because page faults and a busy machine make individual copies slow.
    /// </summary>
    private static void Smooth(ref double known, long bytes, TimeSpan duration)
    {
        double sample = duration.TotalSeconds / Math.Max(1, bytes);
        known = known == 0 ? sample : known + 0.2 * (Math.Min(sample, 2 * known) - known);
    }

    private void Resize()
    {
        ushort level = 0;
        while (level < CopyWindow.MaxLevel && !Fits(BytesAt(level), level < Level ? GrowthShare : MaxShare, _secondsPerByte))
            level++;
        Level = level;
    }

    private double BytesAt(int level) => _modelBytes * Math.Min(1, WindowsPerStep / (1 << level));

    private long WindowBytes(int level) => Math.Min(_modelBytes, (((layout.Grid.Count - 1) >> level) + 1L) * layout.Grid.Size);

    private bool FitsInBackground(int level) =>
        Fits(WindowBytes(level), level < _backgroundLevel ? BackgroundGrowthShare : MaxBackgroundShare, _backgroundSecondsPerByte);

    private bool Fits(double bytes, double share, double secondsPerByte) =>
        !isOn || bytes <= MinBytes || bytes * secondsPerByte <= share * steps.Step.TotalSeconds;
}
