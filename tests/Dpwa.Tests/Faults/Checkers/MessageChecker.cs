using Dpwa.Progress;
using Dpwa.Simulation.Machines;

namespace Dpwa.Tests.Faults.Checkers;

/// <summary>
/// Follows each one-way message. It arrives intact and at most once, only at workers whose models it fits, and without faults it does
/// arrive. Since each arrival sets the anchor, all anchors then agree, except where two workers have published a weight at the same time.
/// </summary>
internal sealed class MessageChecker(ClusterPlan plan, VirtualCluster cluster)
{
    /// <summary>The messages by their content. A worker may send the same bytes more than once.</summary>
    private readonly Dictionary<(int Sender, int Block, string Bytes), List<Message>> _messages = [];

    public void Sent(VirtualWorker sender, int block, byte[] bytes, in ModelInfo status)
    {
        (int, int, string) key = (sender.Host.Index, block, Convert.ToBase64String(bytes));
        if (!_messages.TryGetValue(key, out List<Message>? same))
            _messages[key] = same = [];
        same.Add(new(status, cluster.Now, Receivers: []));
    }

    /// <summary>Judges a message that reaches a method. The receiver's status is null while it downloads another model.</summary>
    public void Received(VirtualWorker receiver, int sender, int block, byte[] bytes, ModelInfo? status, bool needsSameStart)
    {
        ulong self = receiver.Worker.Endpoint.Incarnation;
        Assert.True(
            _messages.TryGetValue((sender, block, Convert.ToBase64String(bytes)), out List<Message>? same),
            "a message has arrived that its sender has not sent");
        List<Message> open = same.FindAll(message => plan.IsGoSgd ? message.Receivers.Count == 0 : !message.Receivers.Contains(self));
        Assert.True(open.Count > 0, "a message has arrived twice");
        if (status is { } own)
        {
            open.RemoveAll(message => message.Status.Version.Loads != own.Version.Loads && (message.Status.IsIsolated || own.IsIsolated));
            Assert.True(open.Count > 0, "a message has crossed the isolation after a load");
            open.RemoveAll(message => needsSameStart && message.Status.Version.InitialWeights.DifferFrom(own.Version.InitialWeights));
            Assert.True(open.Count > 0, "a message was applied to a model with other initial weights");
        }

        open[^1].Receivers.Add(self);
    }

    /// <summary>Fails unless all messages since a time have arrived: a push at one peer, and a publication at all.</summary>
    public void AllHaveArrived(TimeSpan since)
    {
        int receivers = plan.IsGoSgd ? 1 : plan.Workers - 1;
        foreach (((int sender, _, _), List<Message> same) in _messages)
        {
            if (same.Find(message => message.At >= since && message.Receivers.Count != receivers) is { } lost)
                Assert.Fail($"a message of w{sender} at {lost.At} has reached {lost.Receivers.Count} workers instead of {receivers}");
        }
    }

    private sealed record Message(ModelInfo Status, TimeSpan At, List<ulong> Receivers);
}
