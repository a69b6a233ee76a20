using System.Runtime.InteropServices;
using Dpwa.Cluster.Membership;
using Dpwa.Run.Training;

namespace Dpwa.Native;

// A whole step of a loop with a plan in one call, for callers to whom each call is expensive.
internal static unsafe partial class Exports
{
    [UnmanagedCallersOnly(EntryPoint = "dpwa_step")]
    public static Status Step(long worker, TensorMemory* tensors, int count, int maxWait, NativeStep* step) =>
        Call(worker, tensors, count, own =>
    {
        if (step is null || step->Size < sizeof(NativeStep))
            throw new ArgumentException("The step is missing, or its size is not set.");
        if (!own.Memory.IsAvailable)
            return Status.Tensors;
        DpwaConnection connection = own.Connection;
        CountBatches(connection.Worker.Loop, step);
        if (own.IsInStep)
        {
            if (connection.Worker.Wait(step->Loss, Limit(maxWait)) is null)
                return Status.Pending;
            own.IsInStep = false;
        }

        if (connection.Worker.Continues(Limit(maxWait)) is not { } continues)
            return Status.Pending;
        step->Set(connection, continues);

        // The program saves its checkpoints after this call, when the clock has already counted the next step.
        own.StateAfterStep = connection.Worker.ExportState();
        if (continues)
        {
            connection.UpdateSend(step->Loss);
            own.IsInStep = true;
        }

        step->HasMessages = CallerLog.Instance.IsEmpty ? 0 : 1;
        return Status.Ok;
    });

    [UnmanagedCallersOnly(EntryPoint = "dpwa_describe_data")]
    public static Status DescribeData(long worker, NativeHashes* hashes) => Call(() =>
    {
        DataHashes read = NativeHashes.Read(hashes);
        NativeWorker.Of(worker).Worker.DescribeData(_ => read);
        return Status.Ok;
    });

    /// <summary>Clears the counts, so that a call that is repeated does not count them again.</summary>
    private static void CountBatches(TrainingLoop loop, NativeStep* step)
    {
        if (step->Counted > 0 && loop.Request is not null)
        {
            loop.Draw(step->Counted);
            loop.Consume();
        }

        for (int batch = 0; batch < step->Consumed; batch++)
            loop.Consume();
        loop.AddTokens(Math.Max(0, step->Tokens));
        (step->Counted, step->Consumed, step->Tokens) = (0, 0, 0);
    }
}
