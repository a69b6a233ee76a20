namespace Dpwa.Transport.Wire;

/// <summary>A small body, such as a string or a layout, or the memory for one.</summary>
internal sealed class BytesPayload(byte[] bytes) : IPayloadSink
{
    public long Length => bytes.Length;

    public ByteRange Range => new(0, Length);

    public bool IsFinite => true;

    public Memory<byte> Slice(long offset, long length) => bytes.AsMemory((int)offset, (int)length);

    public void ArrivedUntil(long offset)
    {
    }

    public void Read(IPayload source) => source.Slice(0, Length).CopyTo(bytes);
}
