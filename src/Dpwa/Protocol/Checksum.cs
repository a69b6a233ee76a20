using System.IO.Hashing;

namespace Dpwa.Protocol;

/// <summary>
/// The XXH3-64 hash of a body. A contiguous body is hashed without a streaming state, which would be larger than a
/// simulated model.
/// </summary>
internal struct Checksum
{
    private XxHash3? _pieces;
    private ulong? _ofWhole;

    public readonly ulong Value => _ofWhole ?? _pieces?.GetCurrentHashAsUInt64() ?? XxHash3.HashToUInt64([]);

    public void Reset()
    {
        _pieces?.Reset();
        _ofWhole = null;
    }

    public void Append(ReadOnlySpan<byte> piece, bool isWhole)
    {
        if (isWhole)
            _ofWhole = XxHash3.HashToUInt64(piece);
        else
            (_pieces ??= new()).Append(piece);
    }
}
