using System.IO.Hashing;

namespace Dpwa.Methods;

/// <summary>
/// Detects, once, whether most of the exchanged parameters never change. Untrained parameters waste bandwidth in every
/// exchange.
/// </summary>
internal sealed class TrainingCheck(ParameterLayout layout)
{
    /// <summary>The number of steps after which a parameter that has not changed counts as not trained.</summary>
    public const int Looks = 20;

    private const int MaxLooks = 50 * Looks;

    /// <summary>The minimum size in bytes that is worth a warning.</summary>
    private const long MinBytes = 1_000_000;

    private readonly ulong[] _hashes = new ulong[layout.Tensors.Length];
    private int _looks;
    private bool _isOver;

    /// <summary>Counts a step. Returns true if <see cref="Look"/> is due; otherwise, false.</summary>
    public bool Step()
    {
        _isOver |= layout.PayloadLength < MinBytes;
        return !_isOver && (++_looks == 1 || _looks % Looks == 0);
    }

    /// <summary>Returns a tensor that has not changed, if more than half of all bytes have not changed either; otherwise, null.</summary>
    public string? Look(IParameterSet model, out long unchanged)
    {
        unchanged = 0;
        long total = 0;
        int largest = -1;
        for (int i = 0; i < _hashes.Length; i++)
        {
            ulong hash = XxHash3.HashToUInt64(model.Segment(i));
            long bytes = layout.Tensors[i].ByteLength;
            total += bytes;
            if (hash == _hashes[i])
            {
                unchanged += bytes;
                largest = largest < 0 || bytes > layout.Tensors[largest].ByteLength ? i : largest;
            }

            _hashes[i] = hash;
        }

        // While nothing changes at all, the loop may still be accumulating gradients.
        _isOver = _looks > 1 && (unchanged < total || _looks == MaxLooks);
        return _isOver && unchanged >= MinBytes && unchanged > total / 2 ? layout.Tensors[largest].Name : null;
    }
}
