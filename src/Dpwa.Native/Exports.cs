using System.Runtime.InteropServices;
using System.Text;
using Dpwa.Run.Replicas;
using Dpwa.Transport.Sockets;
using Microsoft.Extensions.Logging;

namespace Dpwa.Native;

/// <summary>Implements the functions of <c>dpwa.h</c>. Exceptions never reach the caller.</summary>
internal static unsafe partial class Exports
{
    private const int Version = 13;

    [UnmanagedCallersOnly(EntryPoint = "dpwa_abi")]
    public static int Abi() => Version;

    [UnmanagedCallersOnly(EntryPoint = "dpwa_error")]
    public static byte* Error() => Texts.Error;

    [UnmanagedCallersOnly(EntryPoint = "dpwa_sockets")]
    public static Status Sockets(byte** table, int* count) => Call(() =>
    {
        ArgumentNullException.ThrowIfNull(table);
        ArgumentNullException.ThrowIfNull(count);
        byte[] marks = OpenSockets.Table();
        *table = (byte*)Marshal.UnsafeAddrOfPinnedArrayElement(marks, 0);
        *count = marks.Length;
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_open")]
    public static Status Open(NativeOptions* options, NativeTensor* tensors, int count, TensorUse* uses, long* worker) => Call(() =>
    {
        if (uses is null || worker is null)
            throw new ArgumentException("An argument is missing.");
        *worker = NativeWorker.Open(NativeOptions.Checked(options), NativeTensor.ReadAll(tensors, count), new(uses, count));
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_accepts")]
    public static Status Accepts(long worker, byte* name, int* isAccepted) => Call(() =>
    {
        ArgumentNullException.ThrowIfNull(name);
        ArgumentNullException.ThrowIfNull(isAccepted);
        *isAccepted = NativeWorker.Of(worker).Filter.Accepts(Texts.Read(name)!) ? 1 : 0;
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_set_staging")]
    public static Status SetStaging(long worker, NativeStaging* staging) => Call(worker, null, 0, own =>
    {
        own.Memory.SetStaging(staging);
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_arrived")]
    public static Status Arrived(long worker, long ticket) => Call(() =>
    {
        NativeWorker.Of(worker).Memory.Arrived?.Invoke(ticket);
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_close")]
    public static Status Close(long worker) => Caught(() =>
    {
        // Do not free the texts of the last call: a garbage collector may close another worker before the caller reads
        // them.
        NativeWorker.Close(worker);
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_update_send")]
    public static Status UpdateSend(
        long worker, TensorMemory* tensors, int count, double loss, int maxWait) => Call(worker, tensors, count, own =>
        !own.Memory.IsAvailable && (own.Worker.NeedsModel || own.Worker.Steps.SendReadsModel) ? Status.Tensors
        : own.Worker.TrySend(loss, Limit(maxWait)) ? Status.Ok
        : Status.Pending);

    [UnmanagedCallersOnly(EntryPoint = "dpwa_update_wait")]
    public static Status UpdateWait(
        long worker, TensorMemory* tensors, int count, double loss, int maxWait, NativeResult* result) =>
        Call(worker, tensors, count, own =>
    {
        NativeResult.Check(result);
        if (!own.Memory.IsAvailable && own.Worker.Steps.WaitReadsModel)
            return Status.Tensors;
        if (own.Worker.Wait(loss, Limit(maxWait), hasModel: own.Memory.IsAvailable) is not { } done)
            return Status.Pending;
        result->Set(done, own.Connection.Clock);
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_weights_loaded")]
    public static Status WeightsLoaded(long worker, TensorMemory* tensors, int count) => Call(worker, tensors, count, own =>
    {
        if (!own.Memory.IsAvailable && own.Worker.Steps.WeightsLoadedReadsModel)
            return Status.Tensors;
        own.Connection.WeightsLoaded();
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_add_samples")]
    public static Status AddSamples(long worker, long samples) => Call(() =>
    {
        NativeWorker.Of(worker).Connection.AddSamples(samples);
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_bootstrap")]
    public static Status Bootstrap(
        long worker, TensorMemory* tensors, int count, int maxWait, NativeResult* result) => Call(worker, tensors, count, own =>
    {
        NativeResult.Check(result);
        if (!own.Memory.IsAvailable)
            return Status.Tensors;
        if (own.Worker.Join(timeout: null, Limit(maxWait)) is not { } done)
            return Status.Pending;
        result->Set(done);
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_save")]
    public static Status Save(long worker, byte* buffer, long* length) => Call(() =>
    {
        ArgumentNullException.ThrowIfNull(length);
        byte[] state = SavedState.Write(NativeWorker.Of(worker).ExportState());
        if (buffer is not null && *length >= state.Length)
            state.CopyTo(new Span<byte>(buffer, state.Length));
        *length = state.Length;
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_load")]
    public static Status Load(long worker, byte* buffer, long length) => Call(worker, null, 0, own =>
    {
        // A worker that rolls back keeps its clock. Otherwise, it would look stale and copy the discarded model back from a
        // peer.
        WorkerState state = SavedState.Read(buffer, length);
        if (!own.Worker.Runtime.HasBegun)
            own.Worker.ImportState(state);
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_rank")]
    public static Status GetRank(long worker, int* rank, int* worldSize) => Call(() =>
    {
        ArgumentNullException.ThrowIfNull(rank);
        ArgumentNullException.ThrowIfNull(worldSize);
        DataShard shard = NativeWorker.Of(worker).Connection.Shard;
        (*rank, *worldSize) = (shard.Rank, shard.WorldSize);
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_samples")]
    public static Status Samples(long worker, int samples, long seed, int epoch, int* indices, int* length) => Call(() =>
    {
        ArgumentNullException.ThrowIfNull(length);
        var sampler = ShardedSampler.ByIndex(NativeWorker.Of(worker).Connection.Shard, samples, seed);
        if (indices is not null)
        {
            if (*length < sampler.Count)
                throw new ArgumentException($"There are {sampler.Count} indices, but the buffer has room for {*length}.");
            sampler.Epoch(epoch).CopyTo(new Span<int>(indices, sampler.Count));
        }

        *length = sampler.Count;
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_status")]
    public static Status GetStatus(long worker, byte** json) => Call(() =>
    {
        ArgumentNullException.ThrowIfNull(json);
        *json = Texts.Return(Encoding.UTF8.GetString(NativeWorker.Of(worker).Connection.Status.Encode()));
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_log")]
    public static byte* Log(int* level, int* eventId, byte** name)
    {
        if (!CallerLog.Instance.TryNext(out (int Level, EventId Event, string Text) message))
            return null;
        if (level is not null)
            *level = message.Level;
        if (eventId is not null)
            *eventId = message.Event.Id;
        if (name is not null)
            *name = (byte*)CallerLog.Instance.NameOf(message.Event);
        return Texts.ReturnMessage(message.Text);
    }

    private static TimeSpan Limit(int milliseconds) =>
        milliseconds < 0 ? Timeout.InfiniteTimeSpan : TimeSpan.FromMilliseconds(milliseconds);

    /// <summary>
    /// Calls a function that uses the worker and its tensors. They may be null if it does not need them, or with a staging callback.
    /// </summary>
    private static Status Call(long worker, TensorMemory* tensors, int count, Func<NativeWorker, Status> function) => Call(() =>
    {
        var own = NativeWorker.Of(worker);
        own.Enter(mayUseModel: true);
        try
        {
            if (tensors is not null)
                own.Memory.Use(tensors, count);
            return function(own);
        }
        finally
        {
            own.Exit();
        }
    });

    private static Status Call(Func<Status> function)
    {
        Texts.Free();
        return Caught(function);
    }

    private static Status Caught(Func<Status> function)
    {
        try
        {
            return function();
        }
        catch (Exception e)
        {
            Status status = e switch
            {
                DpwaConfigurationException => Status.Configuration,
                DpwaBindException => Status.Address,
                ArgumentException or OverflowException => Status.Argument,
                InvalidOperationException or DpwaCutOffException => Status.State,
                _ => Status.Internal,
            };

            Texts.SetError(e switch
            {
                ObjectDisposedException => "The worker is closed.",

                ArgumentNullException missing => $"The argument '{missing.ParamName}' is NULL.",

                // Remove .NET's suffix with the parameter name.
                ArgumentException => e.Message.Split(" (Parameter '")[0],
                _ => status == Status.Internal ? $"{e.GetType().Name}: {e.Message}" : e.Message,
            });
            return status;
        }
    }
}
