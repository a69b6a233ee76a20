using Dpwa.Progress;

namespace Dpwa.Protocol;

/// <summary>The content of the attachment of a message about a model. <c>default</c> is no attachment.</summary>
/// <param name="Ledger">The work that the model contains.</param>
/// <param name="BlockAges">In an offer, how long ago the sender has averaged its blocks; may be empty.</param>
internal readonly record struct Attached(Ledger? Ledger, ReadOnlyMemory<byte> BlockAges = default)
{
    /// <summary>The largest number of ages. In a model with more blocks, each age stands for several.</summary>
    public const int MaxBlockAges = 512;

    public int MaxMessageLength =>
        Ledger is null ? MessageHeader.Size : Attachment.Overhead + LedgerFormat.MaxBytes(Ledger) + BlockAges.Length;

    /// <summary>Writes a message with this attachment, and returns its length.</summary>
    public int Write(Span<byte> bytes, in MessageHeader header)
    {
        var attachment = new WireWriter(bytes[MessageHeader.Size..]);
        if (Ledger is not null)
            LedgerFormat.Write(ref attachment, Ledger);
        BlockAges.Span.CopyTo(bytes[(MessageHeader.Size + attachment.Length)..]);
        return Attachment.Complete(bytes, header, attachment.Length + BlockAges.Length);
    }
}
