using Dpwa.Transport.Rpc;

namespace Dpwa.Tests.Support;

/// <summary>A connection that receives the given bytes, and then ends. It records what is sent.</summary>
internal sealed class RecordingDuplex(ReadOnlyMemory<byte> input) : IDuplex
{
    private ReadOnlyMemory<byte> _left = input;

    public string Remote => "the other side";

    public string? Identity => null;

    public List<byte> Sent { get; } = [];

    public void Post(ReadOnlySpan<byte> message) => Sent.AddRange(message);

    public ValueTask WhenReadableAsync() => default;

    public ValueTask<Moved> MoveAsync(ReadOnlyMemory<byte> send, Memory<byte> receive)
    {
        int count = Math.Min(receive.Length, _left.Length);
        _left[..count].CopyTo(receive);
        _left = _left[count..];
        Post(send.Span);
        return new(new Moved(send.Length, count));
    }

    public void Abort() => _left = default;

    public void Dispose() => Abort();
}
