using System.Runtime.InteropServices;
using Dpwa.StateTransfer;

namespace Dpwa.Native;

// The functions for entering a run, and for the state that the next worker needs to enter it.
internal static unsafe partial class Exports
{
    /// <summary><c>enum dpwa_received</c></summary>
    internal enum Received
    {
        Nothing,
        Model,
        StaleAverages,
    }

    [UnmanagedCallersOnly(EntryPoint = "dpwa_take_rank")]
    public static Status TakeRank(
        NativeOptions* options, byte* token, int workers, byte* address, byte* run, double wait, nint* invitation, nint* variables) =>
        Poll(() =>
        {
            CallerWorker.UseEnvironment(At(options).Environment);
            var wish = new RankWish(Texts.Read(token), workers, Texts.Read(address), Texts.Read(run));
            var own = CallerRendezvous.For(wish, TimeSpan.FromSeconds(wait));
            string? found = own.TryGetVariables(MaxWait);
            At(invitation) = Texts.Return(own.Invitation);
            At(variables) = Texts.Return(found);
            return found is not null;
        });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_release_rank")]
    public static Status ReleaseRank() => Call(() => CallerRendezvous.Current?.Dispose());

    [UnmanagedCallersOnly(EntryPoint = "dpwa_set_fingerprints")]
    public static Status SetFingerprints(long worker, NativeFingerprint* fingerprints, int count) =>
        Call(() => WorkerOf(worker).Program.SetFingerprints(SpanOf(fingerprints, count).ToArray().Select(one => one.Read())));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_set_samples")]
    public static Status SetSamples(long worker, NativeField* fields, int count) =>
        Call(() => WorkerOf(worker).Program.SetSamples(SpanOf(fields, count).ToArray().Select(one => one.Read())));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_compare_checkpoints")]
    public static Status CompareCheckpoints(long worker, NativeCheckpoint* loaded, NativeCheckpoint* other) => Call(() =>
    {
        DateTime writtenAt = DateTime.UnixEpoch.AddSeconds(At(other).WrittenAt);
        WorkerOf(worker).Checkpoints.Compare(At(loaded).Read(), At(other).Read(), writtenAt);
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_find_run")]
    public static Status FindRun(long worker, int* isFound) => OnModel(worker, own =>
    {
        bool? found = own.Worker.FindRun(MaxWait);
        At(isFound) = found is true ? 1 : 0;
        return found is not null;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_enter")]
    public static Status Enter(long worker, Received* received) => OnModel(worker, own =>
    {
        if (own.Worker.Enter(MaxWait) is not { } joined)
            return false;
        At(received) = joined switch
        {
            { HasStaleAverages: true } => Received.StaleAverages,
            { HasModel: true } => Received.Model,
            _ => Received.Nothing,
        };
        return true;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_publish_state")]
    public static Status PublishState(long worker, int part, byte* state) =>
        Call(() => WorkerOf(worker).Program.Publish(Defined<ProgramPart>(part), Texts.Read(state) ?? ""));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_take_state")]
    public static Status TakeState(long worker, int part, nint* state) =>
        Call(() => At(state) = Texts.Return(WorkerOf(worker).Program.Take(Defined<ProgramPart>(part))));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_publish_main_state")]
    public static Status PublishMainState(long worker, double progress, byte* text) =>
        Call(() => WorkerOf(worker).Program.PublishMainState(progress, Texts.Read(text) ?? ""));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_read_main_state")]
    public static Status ReadMainState(long worker, nint* text) => Call(() => At(text) = Texts.Return(WorkerOf(worker).Program.MainState));

    internal static T Defined<T>(int value)
        where T : unmanaged, Enum => Enum.IsDefined(*(T*)&value) ? *(T*)&value : throw new ArgumentException($"Unknown constant {value}.");
}
