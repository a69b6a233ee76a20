namespace Dpwa.Policies;

/// <summary>
/// Detects a step of this worker that is suddenly much larger than usual: its learning rate has changed, a batch was bad, or its training
/// diverges. If two models are far apart, this tells which one has moved.
/// </summary>
internal sealed class JumpDetector
{
    /// <summary>The square of how many times larger than usual a jump is.</summary>
    private const double Sudden = 10 * 10;

    /// <summary>The number of steps that gossip needs to bring a worker back after a jump, whose momentum carries it further.</summary>
    private const int Memory = 50;

    private double _usual;
    private int _remembered;

    /// <summary>Whether one of the last steps was a jump.</summary>
    public bool HasJumped => _remembered > 0;

    /// <summary>Notes the squared length of a step, which is not 0. Returns true if it is a jump; otherwise, false.</summary>
    public bool Stepped(double squared)
    {
        bool isJump = _usual > 0 && !(squared <= Sudden * _usual);
        _remembered = isJump ? Memory : Math.Max(0, _remembered - 1);
        if (double.IsFinite(squared))
            _usual = _usual == 0 ? squared : _usual + 0.1 * (Math.Min(squared, Sudden * _usual) - _usual);
        return isJump;
    }
}
