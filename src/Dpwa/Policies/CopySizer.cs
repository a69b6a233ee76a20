using Dpwa.Model;

namespace Dpwa.Policies;

/// <summary>
/// Decides how much of the model is copied in a step: as much as takes the trainer a tenth of it, or with asynchronous staging as much as
/// another thread publishes in a quarter.
/// </summary>
internal sealed class CopySizer(bool isOn, ParameterLayout layout, StepTimer steps)
{
    /// <summary>The part of a step that copying may take, and the part that it must stay below for the windows to grow again.</summary>
    private const double MaxShare = 0.1, GrowthShare = 0.07;

    /// <summary>The same for publishing in the background. Averaging and correcting a window take three times as long.</summary>
    private const double MaxBackgroundShare = 0.25, BackgroundGrowthShare = 0.18;

    /// <summary>A step copies the window that is due, and the one or two that exchanges have changed.</summary>
    private const double WindowsPerStep = 2.5;

    /// <summary>Less takes a few milliseconds, much of which does not depend on the size.</summary>
    private const long MinBytes = 8 << 20;

    private readonly long _modelBytes = layout.Range(withOptimizerState: false).Length;
    private double _secondsPerByte, _backgroundSecondsPerByte;
    private ushort _backgroundLevel;

    /// <summary>The level of the windows; see <see cref="CopyWindow"/>.</summary>
    public ushort Level { get => FixedLevel ?? field; private set; }

    /// <summary>The level in tests, because nothing takes time on a virtual clock; otherwise, null.</summary>
    public ushort? FixedLevel { get; set; }

    /// <summary>Whether there is time for the whole model and the optimizer's state.</summary>
    public bool HasTimeForOptimizerState => Level == 0 && Fits(layout.PayloadLength, MaxShare, _secondsPerByte);

    /// <summary>Notes how long the trainer has needed to copy so many bytes.</summary>
    public void Measured(long bytes, TimeSpan duration)
    {
        Smooth(ref _secondsPerByte, bytes, duration);
        Resize();
    }

    /// <summary>Notes how long another thread has needed to publish so many bytes.</summary>
    public void MeasuredInBackground(long bytes, TimeSpan duration)
    {
        // The remains of a window say little.
        if (bytes >= WindowBytes(_backgroundLevel) / 4)
            Smooth(ref _backgroundSecondsPerByte, bytes, duration);
        Resize();
    }

    /// <summary>Returns the level for asynchronous staging; null if no window that is allowed fits into so many bytes.</summary>
    public ushort? BackgroundLevel(long capacity)
    {
        int last = isOn ? Math.Min(CopyWindow.MaxLevel, int.Log2(layout.Grid.ModelCount)) : 0;
        ushort level = FixedLevel ?? 0;
        while (level < last && (WindowBytes(level) > capacity || !FitsInBackground(level)))
            level++;
        _backgroundLevel = level;
        return WindowBytes(level) <= capacity ? level : null;
    }

    /// <summary>Fresh memory and a busy machine make single copies slow.</summary>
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

    private long WindowBytes(int level) => Math.Min(_modelBytes, (((layout.Grid.ModelCount - 1) >> level) + 1L) * layout.Grid.Size);

    private bool FitsInBackground(int level) =>
        Fits(WindowBytes(level), level < _backgroundLevel ? BackgroundGrowthShare : MaxBackgroundShare, _backgroundSecondsPerByte);

    private bool Fits(double bytes, double share, double secondsPerByte) =>
        !isOn || bytes <= MinBytes || bytes * secondsPerByte <= share * steps.Step.TotalSeconds;
}
