using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.Protocol;

namespace Dpwa.Algorithms;

/// <summary>
/// Checks the number of earlier trainings that a new process has taken from its first peer. A false one would keep it from all others for
/// good, so it is dropped if two peers contradict it before a second one has confirmed it.
/// </summary>
internal sealed class TrainingNumber(Worker worker)
{
    private ulong _objector;
    private bool _isSettled;

    /// <summary>Notes the lineage in a peer's message. The caller does not hold the gate.</summary>
    public void Heard(in MessageHeader message)
    {
        lock (worker.Gate)
        {
            Lineage own = worker.Lineage, theirs = message.Lineage;
            if (_isSettled || worker.Clock.NumberSource == 0 || theirs == default || message.Cluster != worker.Cluster)
                return;

            // Peers that have gone on to the next training say nothing against this one.
            if (message.Sender == worker.Clock.NumberSource || theirs.Number == own.Following().Number)
                return;
            _isSettled = theirs.Number == own.Number;
            _objector = _objector == 0 ? message.Sender : _objector;
            if (_isSettled || message.Sender == _objector)
                return;
            _isSettled = true;
            worker.Clock.DropNumber();
        }

        worker.Log.Visible.FalseTraining(worker.NameOf(worker.Clock.NumberSource));
    }
}
