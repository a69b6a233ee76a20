using Dpwa.Execution;
using Dpwa.Monitoring;

namespace Dpwa.Relays;

/// <summary>Tells a worker's user that the run is not safe yet, if the relay's first copy of the model takes long.</summary>
internal sealed class FirstCopyReport(WorkerContext context)
{
    private ProgressPace? _pace;
    private double _share;
    private bool _hasReported;

    /// <param name="share">See <see cref="IRelayStore.FirstCopy"/>.</param>
    public void Update(double? share)
    {
        if (share is not { } done)
        {
            if (_hasReported)
                context.Log.RelayHasFirstCopy();
            _hasReported = false;
            return;
        }

        if (done == 0)
            return;
        if (_pace is null || done < _share)
            _pace = new ProgressPace(context.Now, done);
        _share = done;
        if (_pace.SecondsLeftIfDue(done, context.Now) is not { } left)
            return;
        context.Log.RelayLacksFirstCopy(Math.Floor(100 * done), left);
        _hasReported = true;
    }
}
