using System.Diagnostics;

namespace Dpwa.Monitoring;

/// <summary>
/// The activity source <c>Dpwa</c>, with an activity for each exchange, from the <c>UpdateSend</c> that started it to
/// the <c>UpdateWait</c> that applied it. Its parent is the user's current activity, if any.
/// </summary>
internal static class DpwaTracing
{
    private static readonly ActivitySource Source = new(DpwaMeter.Name, DpwaMeter.Version);

    public static bool IsOn => Source.HasListeners();

    /// <summary>
    /// Creates the activity after the exchange has ended, so that it does not become the parent of the training's
    /// activities.
    /// </summary>
    public static void Exchange(string worker, in UpdateResult result, DateTimeOffset began, DateTimeOffset ended)
    {
        using Activity? activity = Source.StartActivity(
            "dpwa.exchange", ActivityKind.Client, parentContext: default, tags: null, links: null, startTime: began);
        if (activity is null)
            return;
        activity.SetTag("dpwa.worker", worker);
        activity.SetTag("dpwa.outcome", OutcomeNames.Of(result.Outcome));
        activity.SetTag("dpwa.peer", result.Peer);
        activity.SetTag("dpwa.waited", result.Waited.TotalSeconds);
        if (result.Outcome == UpdateOutcome.Averaged)
        {
            activity.SetTag("dpwa.factor", result.Factor);
            activity.SetTag("dpwa.bytes", result.Bytes);
            activity.SetTag("dpwa.staleness", result.Age.TotalSeconds);
            activity.SetTag("dpwa.transfer", result.Transfer.TotalSeconds);
        }
        else if (result.Outcome.IsFailure())
        {
            activity.SetTag("error.type", OutcomeNames.Of(result.Outcome));
            activity.SetStatus(ActivityStatusCode.Error, result.Reason);
        }

        activity.SetEndTime(ended.UtcDateTime);
    }
}
