namespace Dpwa.Model;

/// <summary>
/// Reuses the memory for incoming models: one for fetched snapshots and one for pushed ones. The buffer of an aborted exchange returns only
/// after its connection has ended, so late bytes never reach the buffer of another exchange.
/// </summary>
internal sealed class ReceiveBuffers
{
    private IncomingPayload? _one, _other;

    /// <summary>Returns memory for a range of a model.</summary>
    public IncomingPayload Rent(ParameterLayout layout, ModelRange range)
    {
        IncomingPayload? kept = Interlocked.Exchange(ref _one, null) ?? Interlocked.Exchange(ref _other, null);
        if (kept is null || !ReferenceEquals(kept.Layout, layout))
            kept = new IncomingPayload(new PayloadBuffer(layout.PayloadLength), layout, GiveBack);
        kept.Reset(range);
        return kept;
    }

    /// <summary>Returns memory for a small body.</summary>
    public static IncomingPayload Small(long length) => new(new PayloadBuffer(length), layout: null, giveBack: null);

    private void GiveBack(IncomingPayload payload)
    {
        if (Interlocked.CompareExchange(ref _one, payload, null) is not null)
            Volatile.Write(ref _other, payload);
    }
}
