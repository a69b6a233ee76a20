using System.Runtime.InteropServices;
using Dpwa.Model;

namespace Dpwa.Averaging;

/// <summary>
/// Recognizes workers whose data differ. Each then steps towards its own data, and exchanges bring it back, so what they bring points the
/// same way, step after step. If all workers see a fair sample, it points anywhere.
/// </summary>
internal sealed class NonIidDetector
{
    /// <summary>The number of exchanges that a mean covers, and how many it needs to say anything.</summary>
    private const int Window = 150, Fewest = 40;

    /// <summary>A sample of the parameters is enough.</summary>
    private const int MinPerTensor = 64, Sample = 4096;

    /// <summary>
    /// The part of the mean squared change that remains if the changes are averaged first. With LeNet, it was 0.02 for fair samples, and
    /// from 0.2 to 0.5 if each worker had its own classes. It becomes smaller once workers wait for exchanges, and if models cross with
    /// rounding errors, which point anywhere.
    /// </summary>
    private const double Steady = 0.12, SteadyIfRounded = 0.05;

    /// <summary>The square of how many times larger than usual a step of the trainer is when it is sudden.</summary>
    private const double Sudden = 10 * 10;

    private float[] _mean = [];
    private double _squared, _learned;
    private int _count;

    /// <summary>Whether what exchanges bring points the same way.</summary>
    public bool IsSteady { get; private set; }

    /// <summary>
    /// Notes a step: what the trainer has learned since it took over a state, and what exchanges have brought since then. Returns whether
    /// the trainer's step was suddenly much larger than usual, because its learning rate has changed or its training diverges.
    /// </summary>
    public bool Note(IParameterSet model, Snapshot newest, Snapshot taken, bool isRounded)
    {
        ParameterLayout layout = newest.Layout;
        int most = Math.Max(MinPerTensor, Sample / layout.Tensors.Length), at = 0;
        if (_mean.Length == 0)
            _mean = MemoryFor(layout, most);
        bool hasNews = newest != taken;
        _count = Math.Min(_count + (hasNews ? 1 : 0), Window);
        float part = hasNews ? 1f / _count : 0;
        double sum = 0, squared = 0, learned = 0;
        foreach (Piece piece in layout.Pieces)
        {
            if (piece is not { Start: 0, IsMoment: false, Tensor: { Type: ElementType.Float32, Role: TensorRole.Parameter } })
                continue;
            Piece sample = piece with { Length = Math.Min(piece.Length, most * sizeof(float)) };
            ReadOnlySpan<float> now = MemoryMarshal.Cast<byte, float>(sample.In(newest)),
                before = MemoryMarshal.Cast<byte, float>(sample.In(taken)),
                own = MemoryMarshal.Cast<byte, float>(sample.In(model));
            for (int k = 0; k < now.Length; k++, at++)
            {
                float change = now[k] - before[k], step = own[k] - before[k];
                _mean[at] += part * (change - _mean[at]);
                sum += _mean[at] * _mean[at];
                squared += change * change;
                learned += step * step;
            }
        }

        _squared += part * (squared - _squared);
        IsSteady = _count >= Fewest && sum > (isRounded ? SteadyIfRounded : Steady) * (IsSteady ? 0.5 : 1) * _squared;
        bool isSudden = _learned > 0 && !(learned <= Sudden * _learned);
        if (learned > 0)
            _learned = _learned == 0 ? learned : _learned + 0.1 * (Math.Min(learned, Sudden * _learned) - _learned);
        return isSudden;
    }

    // A separate method, because a lambda that captures a variable would allocate in every step.
    private static float[] MemoryFor(ParameterLayout layout, int most) =>
        new float[layout.Tensors.Sum(tensor => Math.Min(tensor.Elements, most))];
}
