using System.IO.Hashing;

namespace Dpwa.Protocol;

/// <summary>The XXH3-64 hash of a body. A body in a single piece needs no state, which is larger than the models of a simulation.</summary>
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
