using Dpwa.Monitoring;

namespace Dpwa.Hosting;

/// <summary>Reports each step to the metrics, the traces, the status and the program's event handlers.</summary>
internal sealed class StepReporter(string name, TimeProvider time, WorkerRuntime runtime)
{
    /// <summary>The number of consecutive <c>UpdateSend</c> calls without <c>UpdateWait</c> that triggers a warning.</summary>
    private const int ForgottenWaits = 20;

    private int _sendsWithoutWait;

    /// <summary>The start of the step in which the current exchange began; null unless exchanges are traced.</summary>
    private DateTimeOffset? _began;

    public void Sent()
    {
        if (++_sendsWithoutWait == ForgottenWaits)
            runtime.Log.Visible.UpdateWaitMissing(ForgottenWaits);
        if (DpwaTracing.IsOn)
            _began ??= time.GetUtcNow();
    }

    public void Waited(in UpdateResult result, double loss)
    {
        _sendsWithoutWait = 0;
        DpwaMeter.Updated(name, result);
        runtime.StepHistory.Waited(result, loss, runtime.Parts.Clock.Round);
        if (DpwaTracing.IsOn && result.Outcome is not (UpdateOutcome.Skipped or UpdateOutcome.InProgress))
        {
            DateTimeOffset now = time.GetUtcNow();
            DpwaTracing.Exchange(name, result, _began ?? now - result.Waited, now);
        }

        if (result.Outcome != UpdateOutcome.InProgress)
            _began = null;
    }
}
