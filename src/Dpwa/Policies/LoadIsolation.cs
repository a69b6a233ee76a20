using Dpwa.Progress;

namespace Dpwa.Policies;

/// <summary>
/// Temporarily prevents a worker that has loaded weights from averaging with peers that have not. Otherwise, when all
/// workers roll back to a checkpoint a few steps apart, the discarded model would leak back.
/// </summary>
internal sealed class LoadIsolation(bool isOn)
{
    /// <summary>The duration of the isolation in steps.</summary>
    public const int Steps = 50;

    private long _until;
    private bool _hasAveraged = true;

    /// <summary>Returns true if two workers must not average now; otherwise, false.</summary>
    public static bool KeepsApart(in ModelInfo one, in ModelInfo other) =>
        one.Version.Loads != other.Version.Loads && (one.IsIsolated || other.IsIsolated);

    public bool IsActive(long step) => step < _until;

    /// <summary>Starts the isolation. Further loads do not prolong it, so it ends even if a program loads in each step.</summary>
    public void Loaded(long step)
    {
        if (isOn && _hasAveraged)
        {
            _until = step + Steps;
            _hasAveraged = false;
        }
    }

    public void Averaged() => _hasAveraged = true;
}
