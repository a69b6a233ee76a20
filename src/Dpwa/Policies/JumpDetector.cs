namespace Dpwa.Policies;

/// <summary>
/// Detects a step of this worker that is suddenly much larger than usual: its learning rate has changed, a batch was bad, or its training
/// diverges. If two models are far apart, this tells which one has moved.
/// </summary>
internal sealed class JumpDetector
{
    /// <summary>The squared factor by which a step must exceed the usual size to count as a jump.</summary>
    private const double Sudden = 10 * 10;

    /// <summary>
    /// The number of steps for which a jump is remembered. Momentum prolongs it, and gossip needs about this long to pull
    /// the worker back.
    /// </summary>
    private const int Memory = 50;

    private double _usual;
    private int _remembered;

    /// <summary>Whether one of the last steps was a jump.</summary>
    public bool HasJumped => _remembered > 0;

    /// <summary>Records the squared length of a step, which is not 0. Returns true if it is a jump; otherwise, false.</summary>
    public bool Stepped(double squared)
    {
        bool isJump = _usual > 0 && !(squared <= Sudden * _usual);
        _remembered = isJump ? Memory : Math.Max(0, _remembered - 1);
        if (double.IsFinite(squared))
            _usual = _usual == 0 ? squared : _usual + 0.1 * (Math.Min(squared, Sudden * _usual) - _usual);
        return isJump;
    }
}
