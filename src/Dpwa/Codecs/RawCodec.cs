using Dpwa.Model;

namespace Dpwa.Codecs;

/// <summary>Sends bytes as they are, from the memory of one payload into that of another, without a copy.</summary>
internal sealed class RawCodec : ICodec
{
    /// <summary>The maximum number of bytes that are received at a time.</summary>
    public const int Chunk = 256 * 1024;

    /// <summary>Fits into the second-level cache, so that a chunk is hashed just before it is sent.</summary>
    private const int OneWayChunk = 1024 * 1024;

    private IPayload? _own;
    private IncomingPayload? _theirs;
    private ModelRange _range;
    private long _sent, _received;

    /// <inheritdoc/>
    public long EncodedLength => _range.Length;

    /// <inheritdoc/>
    public Memory<byte> Input =>
        _theirs is null || _received == _range.End ? default : _theirs.Slice(_received, Math.Min(Chunk, _range.End - _received));

    /// <summary>Starts a transfer.</summary>
    /// <param name="own">The payload to send, or null.</param>
    /// <param name="theirs">The memory for the peer's payload, or null.</param>
    /// <param name="range">The part of the payloads to transfer.</param>
    public RawCodec Begin(IPayload? own, IncomingPayload? theirs, ModelRange range)
    {
        (_own, _theirs, _range, _sent, _received) = (own, theirs, range, range.Start, range.Start);
        return this;
    }

    /// <inheritdoc/>
    public ReadOnlyMemory<byte> Encode()
    {
        if (_own is null || _sent == _range.End)
            return default;

        // Send chunks of the size that is received, so that a chunk is still in the cache when the peer's chunk arrives.
        Memory<byte> chunk = _own.Slice(_sent, Math.Min(_theirs is null ? OneWayChunk : Chunk, _range.End - _sent));
        _sent += chunk.Length;
        return chunk;
    }

    /// <inheritdoc/>
    public void Decode(int count) => _theirs!.ArrivedUntil(_received += count);
}
