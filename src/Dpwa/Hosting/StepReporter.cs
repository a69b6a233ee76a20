using Dpwa.Monitoring;

namespace Dpwa.Hosting;

/// <summary>Reports each step to the metrics and the status.</summary>
internal sealed class StepReporter(string name, WorkerRuntime runtime)
{
    /// <summary>The number of consecutive <c>UpdateSend</c> calls without <c>UpdateWait</c> that triggers a warning.</summary>
    private const int ForgottenWaits = 20;

    private int _sendsWithoutWait;

    public void Sent()
    {
        _sendsWithoutWait++;
        if (_sendsWithoutWait == ForgottenWaits)
            runtime.Log.UpdateWaitMissing(ForgottenWaits, Wording.Current.UpdateWait);
    }

    public void Waited(in UpdateResult result, double loss)
    {
        _sendsWithoutWait = 0;
        DpwaMeter.Updated(name, result);
        runtime.StepHistory.Waited(result, loss, runtime.Parts.History.Step);
    }
}
