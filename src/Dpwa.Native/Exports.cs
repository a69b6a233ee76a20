using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Text;
using Dpwa.Checkpoints;
using Dpwa.Configuration.Launchers;
using Dpwa.Hosting;
using Dpwa.Monitoring;
using Dpwa.Replication;
using Dpwa.Simulation;
using Dpwa.Transport.Sockets;

namespace Dpwa.Native;

/// <summary>Implements the functions of <c>dpwa.h</c>. Exceptions never reach the caller.</summary>
internal static unsafe partial class Exports
{
    private const int Version = 30;

    /// <summary>How long a call blocks before it returns <see cref="Status.Pending"/>. Python handles Ctrl-C only between calls.</summary>
    private static readonly TimeSpan MaxWait = TimeSpan.FromMilliseconds(200);

    // Not a module initializer: the library also has the dpwa command, which serves programs in both languages.
    static Exports() => Wording.Current = Wording.Python;

    [UnmanagedCallersOnly(EntryPoint = "dpwa_abi")]
    public static int Abi() => Version;

    [UnmanagedCallersOnly(EntryPoint = "dpwa_error")]
    public static nint Error() => Texts.Error;

    [UnmanagedCallersOnly(EntryPoint = "dpwa_sockets")]
    public static Status Sockets(nint* table, int* count) => Call(() =>
    {
        byte[] marks = OpenSockets.Table();
        At(table) = Marshal.UnsafeAddrOfPinnedArrayElement(marks, 0);
        At(count) = marks.Length;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_worker_info")]
    public static Status GetWorkerInfo(NativeOptions* options, int* rank, int* worldSize, int* localRank) => Call(() =>
    {
        ref int localRankResult = ref At(localRank);
        WorkerInfo info = CallerWorker.Find(At(options));
        localRankResult = info.LocalRank;
        At(rank) = info.Rank;
        At(worldSize) = info.WorldSize;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_environment_options")]
    public static Status GetEnvironmentOptions(NativeOptions* options, nint* json) => Call(() =>
    {
        CallerWorker.UseEnvironment(At(options).Environment);
        At(json) = Texts.Return(JsonTexts.Of(EnvironmentOptions.Current));
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_open")]
    public static Status Open(NativeOptions* options, NativeTensor* tensors, int count, TensorUse* uses, long* worker) =>
        Call(() => At(worker) = NativeWorker.Open(At(options), NativeTensor.ReadAll(tensors, count), SpanOf(uses, count)));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_accepts")]
    public static Status Accepts(long worker, byte* name, int* isAccepted) =>
        Call(() => At(isAccepted) = NativeWorker.Of(worker).Selection.Accepts(Texts.Read(name) ?? "") ? 1 : 0);

    [UnmanagedCallersOnly(EntryPoint = "dpwa_arrived")]
    public static Status Arrived(long worker, long ticket) => Call(() => NativeWorker.Of(worker).Memory.Arrived?.Invoke(ticket));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_close")]
    public static Status Close(long worker) => Call(() => NativeWorker.Close(worker));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_save")]
    public static Status Save(long worker, nint* state) =>
        Call(() => At(state) = Texts.Return(NativeWorker.Of(worker).ExportState().ToText()));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_load")]
    public static Status Load(long worker, byte* state) => OnModel(worker, own =>
    {
        own.Worker.Checkpoints.Import(CheckpointState.Parse(Texts.Read(state)));
        return true;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_load_weights")]
    public static Status LoadWeights(
        byte* path, NativeTensor* tensors, int count, int takesAverage, int isStrict, TensorMemory* memory) => Call(() =>
    {
        ArgumentNullException.ThrowIfNull(memory);
        WeightsFile.Load(Texts.Read(path)!, NativeTensor.ReadAll(tensors, count), MemoryOf, takesAverage != 0, isStrict != 0);

        nint MemoryOf(int index, long bytes)
        {
            memory[index].Bytes = bytes;
            return (nint)memory[index].Data;
        }
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_status")]
    public static Status GetStatus(long worker, nint* json) =>
        Call(() => At(json) = Texts.Return(Encoding.UTF8.GetString(WorkerOf(worker).View.Status.Encode())));

    [UnmanagedCallersOnly(EntryPoint = "dpwa_simulate")]
    public static Status Simulate(NativeSimulation* simulation, NativePoint* points) => Call(() =>
    {
        if (At(simulation).Call is null || points is null)
            throw new ArgumentException("The simulation's callback or its points are missing.");

        LearningCurve curve = new CallerSimulation(simulation).Run();
        foreach ((int index, CurvePoint point) in curve.Points.Append(curve.Merged).Index())
            points[index] = new(point);
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_log")]
    public static nint Log() => Texts.ReturnMessage(CallerLog.Instance.Next());

    /// <summary>Returns a worker for a call that does not use its model.</summary>
    private static Worker WorkerOf(long number) => NativeWorker.Of(number).Worker;

    /// <summary>Dereferences an argument that must not be NULL.</summary>
    private static ref T At<T>(T* pointer, [CallerArgumentExpression(nameof(pointer))] string name = "")
        where T : unmanaged
    {
        ArgumentNullException.ThrowIfNull(pointer, name);
        return ref *pointer;
    }

    internal static Span<T> SpanOf<T>(T* values, int count, [CallerArgumentExpression(nameof(values))] string name = "")
        where T : unmanaged => values is null && count != 0 ? throw new ArgumentNullException(name) : new(values, count);

    /// <summary>Calls a function that may run the staging callback, and returns false if it is pending.</summary>
    private static Status OnModel(long worker, Func<NativeWorker, bool> function) =>
        Poll(() => NativeWorker.Of(worker).Use(mayUseModel: true, function));

    private static Status Call(Action function) => Poll(() =>
    {
        function();
        return true;
    });

    /// <summary>Calls a function that returns false if it is pending, and converts its exception to a status.</summary>
    private static Status Poll(Func<bool> function)
    {
        try
        {
            return function() ? Status.Ok : Status.Pending;
        }
        catch (Exception e)
        {
            Status status = e switch
            {
                DpwaConfigurationException or DpwaJoinException => Status.Configuration,
                DpwaBindException => Status.Address,
                ArgumentException or OverflowException or DpwaCheckpointException => Status.Argument,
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
