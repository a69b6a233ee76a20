using Dpwa.Model;

namespace Dpwa.Policies;

/// <summary>Decides how much of the model the trainer copies in a step: as much as takes a tenth of it.</summary>
internal sealed class CopySizer(bool isOn, ParameterLayout layout, StepTimer steps)
{
    /// <summary>The part of a step that copying may take, and the part that it must stay below for the windows to grow again.</summary>
    private const double MaxShare = 0.1, GrowthShare = 0.07;

    /// <summary>A step copies the window that is due, and the one or two that exchanges have changed.</summary>
    private const double WindowsPerStep = 2.5;

    /// <summary>Less takes a few milliseconds, much of which does not depend on the size.</summary>
    private const long MinBytes = 8 << 20;

    private readonly long _modelBytes = layout.Range(withOptimizerState: false).Length;
    private double _secondsPerByte;

    /// <summary>The level of the windows; see <see cref="CopyWindow"/>.</summary>
    public ushort Level { get => FixedLevel ?? field; private set; }

    /// <summary>The level in tests, because nothing takes time on a virtual clock; otherwise, null.</summary>
    public ushort? FixedLevel { get; set; }

    /// <summary>Whether there is time for the whole model and the optimizer's state.</summary>
    public bool HasTimeForOptimizerState => Level == 0 && Fits(layout.PayloadLength, MaxShare);

    /// <summary>Notes how long the trainer has needed to copy so many bytes.</summary>
    public void Measured(long bytes, TimeSpan duration)
    {
        // Fresh memory and a busy machine make single copies slow.
        double sample = duration.TotalSeconds / Math.Max(1, bytes), known = _secondsPerByte;
        _secondsPerByte = known == 0 ? sample : known + 0.2 * (Math.Min(sample, 2 * known) - known);
        ushort level = 0;
        while (level < CopyWindow.MaxLevel && !Fits(BytesAt(level), level < Level ? GrowthShare : MaxShare))
            level++;
        Level = level;
    }

    private double BytesAt(int level) => _modelBytes * Math.Min(1, WindowsPerStep / (1 << level));

    private bool Fits(double bytes, double share) =>
        !isOn || bytes <= MinBytes || bytes * _secondsPerByte <= share * steps.Step.TotalSeconds;
}
