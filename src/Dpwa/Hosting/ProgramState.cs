using Dpwa.Join;
using Dpwa.Membership;
using Dpwa.StateTransfer;

namespace Dpwa.Hosting;

/// <summary>What a program tells its peers about itself: facts that they compare, and texts for a late worker or a successor.</summary>
internal sealed class ProgramState(Handover handover, Heartbeats heartbeats, SessionSequence sessions, Func<RelaySupply> supply)
{
    /// <summary>The hashes of this worker's data that the peers compare; see <see cref="DataCheck"/>.</summary>
    public DataHashes Data
    {
        get => sessions.Current.Data.Own;
        set => sessions.Current.Data.Describe(value);
    }

    /// <summary>The latest text that a main process has published about its checkpoints; null if there is none.</summary>
    public string? MainState => heartbeats.View.MainState?.Text;

    /// <inheritdoc cref="ExperimentCheck.Set"/>
    public void SetFingerprints(IEnumerable<Fingerprint> fingerprints) => handover.Experiment.Set(fingerprints);

    /// <inheritdoc cref="ExperimentCheck.SetData"/>
    public void SetSamples(IEnumerable<DataField> fields) => handover.Experiment.SetData(fields);

    /// <inheritdoc cref="Handover.Publish"/>
    public void Publish(ProgramPart part, string text) => handover.Publish(part, text);

    /// <inheritdoc cref="Handover.Take"/>
    public string? Take(ProgramPart part) => handover.Take(part);

    /// <summary>Tells the peers and the relay about the checkpoints, for the next main process.</summary>
    /// <param name="progress">The position of the last checkpoint, from 0 to 1.</param>
    /// <param name="text">The new <see cref="MainState"/>.</param>
    /// <exception cref="ArgumentException">The progress is out of range, or the text is too long or not ASCII.</exception>
    public void PublishMainState(double progress, string text)
    {
        var state = new MainState(progress, Revision: 0, text);
        if (!state.IsValid)
        {
            throw new ArgumentException(
                $"The progress must be from 0 to 1, and the text up to {Membership.MainState.MaxLength} ASCII characters.");
        }

        heartbeats.Publish(state);
        supply().SendMainState();
    }
}
