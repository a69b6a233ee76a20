using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.Protocol;

namespace Dpwa.Algorithms;

/// <summary>
/// The end of a training, which one worker announces and every message spreads. Ends are numbered, so that a program can train on after a
/// final merge although some peers still speak of the last end. The worker's gate protects it.
/// </summary>
internal sealed class TrainingEnd(Worker worker)
{
    /// <summary>The numbers of the last end that was announced, and of the last one that a final merge has completed.</summary>
    private byte _announced, _completed;

    /// <summary>Whether this worker has completed a final merge, and has not trained since.</summary>
    private bool _hasMerged;

    /// <summary>Whether this worker or a peer has ended the training, and the final merge is still to come.</summary>
    public bool IsAnnounced => _announced != _completed;

    /// <summary>Whether peers have ended the training and merged without this worker.</summary>
    public bool WasMissed { get; private set; }

    /// <summary>Ends the training for all workers.</summary>
    public void Announce() => _announced = IsAnnounced ? _announced : (byte)(_completed % byte.MaxValue + 1);

    /// <summary>Notes that the final merge has ended.</summary>
    public void Complete(bool hasMerged) => (_hasMerged, _completed) = (hasMerged && IsAnnounced, _announced);

    /// <summary>Notes a step after a final merge.</summary>
    public void Resume() => (_hasMerged, WasMissed) = (false, false);

    /// <summary>Returns a message that tells of the end, if there is one.</summary>
    public MessageHeader AddTo(in MessageHeader message) =>
        IsAnnounced ? message with { End = _announced }
        : _hasMerged ? message with { End = _completed, HasMerged = true }
        : message;

    /// <summary>Notes the end that a peer's message tells of. The caller does not hold the gate.</summary>
    public void Heard(in MessageHeader message)
    {
        bool isNews;
        lock (worker.Gate)
        {
            if ((sbyte)(message.End - _completed) <= 0 || !IsSameTraining(message) || !TakesPart(message))
                return;
            (isNews, _announced) = (!IsAnnounced && !worker.IsFinal, IsAnnounced ? _announced : message.End);
            WasMissed |= message.HasMerged && !worker.HasStoppedExchanging;
        }

        if (isNews)
            worker.Log.Visible.TrainingEnds(worker.NameOf(message.Sender));
    }

    /// <summary>
    /// Anybody can send a request, so it counts only from a peer that trains with this worker. Others tell their end when they are asked.
    /// </summary>
    private bool TakesPart(in MessageHeader message) =>
        !(message.Type.IsRequest() || message.Type == MessageType.Goodbye)
        || worker.Lineage.IsNew
        || worker.Lineage == message.Lineage
        || worker.Peers.Record(message.Sender) is { Exchanges: > 0 };

    /// <summary>A worker that has just started joins a training that is ending, but begins a new one beside one that is over.</summary>
    private bool IsSameTraining(in MessageHeader message)
    {
        (Lineage own, Lineage theirs) = (worker.Lineage, message.Lineage);
        bool isSameModel = message.Cluster == worker.Cluster && message.Fingerprint == worker.Layout?.Fingerprint;
        return isSameModel && (message.HasMerged ? !own.IsNew && own == theirs : own == default || own.Number == theirs.Number);
    }
}
