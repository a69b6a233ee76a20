using Dpwa.Membership;

namespace Dpwa.FinalMerge;

/// <summary>Tells the parts of one final merge which peers this worker waits for.</summary>
internal sealed class MergeMembers(Heartbeats heartbeats, EndRequest request)
{
    /// <summary>How this worker ends. The training thread replaces it if the worker is preempted while it waits.</summary>
    public EndRequest Request { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); } = request;

    /// <summary>Whether the worker waits for the saver's program to end. It then outlasts an outage even if it was preempted.</summary>
    public bool IsStandingBy { get; set; }

    /// <summary>The workers as they are now.</summary>
    public MergeView View => MergeView.Of(heartbeats.View, awaitsSuspects: !Request.IsLeaving || IsStandingBy);
}
