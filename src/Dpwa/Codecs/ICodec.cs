namespace Dpwa.Codecs;

/// <summary>The encoding of one transfer, in both directions. It works chunk by chunk, while the bytes are sent and received.</summary>
internal interface ICodec
{
    /// <summary>The number of bytes sent in each direction.</summary>
    long EncodedLength { get; }

    /// <summary>The memory for the next bytes of the peer; empty when all have arrived.</summary>
    Memory<byte> Input { get; }

    /// <summary>Returns the next bytes for the peer, which are valid until the next call; empty at the end.</summary>
    ReadOnlyMemory<byte> Encode();

    /// <summary>Decodes the next <paramref name="count"/> bytes of <see cref="Input"/> into the incoming payload.</summary>
    void Decode(int count);
}
