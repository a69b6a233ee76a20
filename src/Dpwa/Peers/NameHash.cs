using System.IO.Hashing;
using System.Text;

namespace Dpwa.Peers;

/// <summary>Computes the IDs by which messages refer to workers and clusters.</summary>
internal static class NameHash
{
    /// <summary>Returns the ID of a name: the XXH3-64 hash of its UTF-8 bytes, or 1 if that is 0.</summary>
    public static ulong Of(string name)
    {
        Span<byte> utf8 = stackalloc byte[256];
        ReadOnlySpan<byte> bytes = Encoding.UTF8.TryGetBytes(name, utf8, out int length) ? utf8[..length] : Encoding.UTF8.GetBytes(name);
        return Math.Max(XxHash3.HashToUInt64(bytes), 1);
    }
}
