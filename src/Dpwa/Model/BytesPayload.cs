namespace Dpwa.Model;

/// <summary>A small body, such as a string or a layout.</summary>
internal sealed class BytesPayload(byte[] bytes) : IPayload
{
    public long Length => bytes.Length;

    public Memory<byte> Slice(long offset, long length) => bytes.AsMemory((int)offset, (int)length);

    public void Dispose()
    {
    }
}
