using System.Runtime.InteropServices;

namespace Dpwa.Native;

// The functions that a method's callback uses on its current block.
internal static unsafe partial class Exports
{
    [UnmanagedCallersOnly(EntryPoint = "dpwa_block_names")]
    public static Status GetNames(nint* names) => Call(() => At(names) = Texts.Return(string.Join('\n', CallerMethod.Block.Names)));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_block_anchor")]
    public static Status GetAnchor(float* values, int count) => Call(() => CallerMethod.Block.Anchor.CopyTo(SpanOf(values, count)));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_block_set_anchor")]
    public static Status SetAnchor(float* values, int count) => Call(() => CallerMethod.Block.SetAnchor(SpanOf(values, count)));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_block_add")]
    public static Status AddToBlock(float* change, int count) => Call(() => CallerMethod.Block.Add(SpanOf(change, count)));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_block_update")]
    public static Status UpdateBlock(int* indices, float scale, float* offsets, int count) =>
        Call(() => CallerMethod.Block.Update(SpanOf(indices, count), scale, SpanOf(offsets, count)));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_block_send")]
    public static Status Send(Recipients recipients, byte* peer, byte* message, int length, int* isSent) => Call(() =>
    {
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
        At(isSent) = hasPeer ? 1 : 0;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_block_is_outlier")]
    public static Status IsOutlier(float change, int* isOutlier) =>
        Call(() => At(isOutlier) = CallerMethod.Block.IsOutlier(change) ? 1 : 0);
}
