using System.IO.Hashing;

namespace Dpwa.Runtime;

/// <summary>
/// Finds out once whether most of the exchanged parameters never change, because nobody trains them. They would be sent in
/// every exchange for nothing.
/// </summary>
internal sealed class TrainingCheck(ParameterLayout layout)
{
    /// <summary>The number of steps after which a parameter that has not changed counts as not trained.</summary>
    public const int Looks = 20;

    /// <summary>Less is not worth a warning.</summary>
    private const long MinBytes = 1_000_000;

    private readonly ulong[] _hashes = new ulong[layout.Tensors.Length];
    private int _looks;

    /// <summary>
    /// Looks at the model after a step. Reads it only the first and the last time. Returns a tensor that has not changed, if
    /// more than half of all bytes have not changed either; otherwise, null.
    /// </summary>
    public string? Look(IParameterSet model, out long unchanged)
    {
        unchanged = 0;
        if (_looks == Looks || ++_looks is not (1 or Looks))
            return null;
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

        return _looks == Looks && unchanged >= MinBytes && unchanged > total / 2 ? layout.Tensors[largest].Name : null;
    }
}
