using System.Runtime.InteropServices;

namespace Dpwa.Native;

// The functions that a method's callback uses on its current block.
internal static unsafe partial class Exports
{
    [UnmanagedCallersOnly(EntryPoint = "dpwa_block_names")]
    public static Status GetNames(byte** names) => Call(() =>
    {
        ArgumentNullException.ThrowIfNull(names);
        *names = Texts.Return(string.Join('\n', CallerMethod.Block.Names));
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_block_anchor")]
    public static Status GetAnchor(float* values, int count) => Caught(() =>
    {
        CallerMethod.Block.Anchor.CopyTo(SpanOf(values, count));
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_block_set_anchor")]
    public static Status SetAnchor(float* values, int count) => Caught(() =>
    {
        CallerMethod.Block.SetAnchor(SpanOf(values, count));
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_block_add")]
    public static Status AddToBlock(float* change, int count) => Caught(() =>
    {
        CallerMethod.Block.Add(SpanOf(change, count));
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_block_update")]
    public static Status UpdateBlock(int* indices, float scale, float* offsets, int count) => Caught(() =>
    {
        CallerMethod.Block.Update(SpanOf(indices, count), scale, SpanOf(offsets, count));
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_block_send")]
    public static Status Send(Recipients recipients, byte* peer, byte* message, int length, int* isSent) => Caught(() =>
    {
        ArgumentNullException.ThrowIfNull(isSent);
        WeightBlock block = CallerMethod.Block;
        Span<byte> bytes = SpanOf(message, length);
        if (recipients == Recipients.All)
            block.SendToAll(bytes);
        bool hasPeer = recipients switch
        {
            Recipients.All => true,
            Recipients.One => block.SendToOne(bytes),
            _ => block.SendTo(Texts.Read(peer)!, bytes),
        };
        *isSent = hasPeer ? 1 : 0;
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_block_is_outlier")]
    public static Status IsOutlier(float change, int* isOutlier) => Caught(() =>
    {
        ArgumentNullException.ThrowIfNull(isOutlier);
        *isOutlier = CallerMethod.Block.IsOutlier(change) ? 1 : 0;
        return Status.Ok;
    });

    private static Span<T> SpanOf<T>(T* values, int count)
        where T : unmanaged => values is null && count != 0 ? throw new ArgumentNullException(nameof(values)) : new(values, count);
}
