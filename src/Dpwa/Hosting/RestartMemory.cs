using System.Text.Json;
using System.Text.Json.Serialization;
using Dpwa.Join;
using Dpwa.Membership;
using Dpwa.Storage;

namespace Dpwa.Hosting;

/// <summary>A training with more progress than a restart may throw away.</summary>
internal sealed record AdvancedTraining(byte Number);

/// <summary>How far a worker's program has come, in all of its starts.</summary>
/// <param name="Latest">The number of the latest training that it has begun.</param>
/// <param name="Advanced">The latest training that has got too far to begin again; null if there is none.</param>
internal sealed record ReachedTrainings(byte Latest = 1, AdvancedTraining? Advanced = null);

/// <summary>Tells a program that <c>dpwa run</c> has restarted how far it had come, so that it repeats nothing in silence.</summary>
internal sealed class RestartMemory
{
    /// <summary>The environment variable with which the launcher names the folder of this worker's memory.</summary>
    public const string Variable = "DPWA_HISTORY";

    private const string Entry = "history.json";

    private readonly Lock _gate = new();
    private readonly StateStore _store;
    private ReachedTrainings _reached;

    /// <summary>The training that an earlier start had advanced, until this process has advanced it too, or a later one.</summary>
    private AdvancedTraining? _advancedBefore;

    public RestartMemory(StateStore store)
    {
        _store = store;
        _reached = StoredJson.TryParse(store.Read(Entry), RestartJson.Default.ReachedTrainings) ?? new ReachedTrainings();
        _advancedBefore = _reached.Advanced;
        LatestBeforeRestart = _reached.Latest;
    }

    /// <summary>The latest training of the earlier starts; 0 once this process has reached that.</summary>
    public byte LatestBeforeRestart { get; private set; }

    /// <summary>Returns true if an earlier start has taken a training so far that it must not begin again; otherwise, false.</summary>
    public bool HadAdvanced(byte number) => _advancedBefore?.Number == number;

    public void BeginTraining(byte number)
    {
        lock (_gate)
        {
            if (IsBefore(number, _reached.Latest))
                return;
            LatestBeforeRestart = 0;
            Store(_reached with { Latest = number });
        }
    }

    /// <summary>Notes the progress of a training, from 0 to 1. Each step calls this, and at most one writes.</summary>
    public void NoteProgress(byte number, double progress)
    {
        if (!ExperimentCheck.IsWorthKeeping(progress) || KnowsOfProgress(number))
            return;
        lock (_gate)
        {
            _advancedBefore = null;
            Store(_reached with { Advanced = new AdvancedTraining(number) });
        }
    }

    private static bool IsBefore(byte training, byte other) => new RunId { Number = training }.Precedes(new RunId { Number = other });

    private bool KnowsOfProgress(byte number)
    {
        if (_reached.Advanced is not { } advanced)
            return false;
        if (advanced.Number == number)
            return _advancedBefore is null;

        // A restarted program may pass through an earlier training again, on its way to the one that has advanced.
        return IsBefore(number, advanced.Number);
    }

    private void Store(ReachedTrainings reached)
    {
        _reached = reached;
        _store.TryWrite(Entry, JsonSerializer.Serialize(reached, RestartJson.Default.ReachedTrainings));
    }
}

[JsonSourceGenerationOptions(JsonSerializerDefaults.Web, GenerationMode = JsonSourceGenerationMode.Metadata)]
[JsonSerializable(typeof(ReachedTrainings))]
internal sealed partial class RestartJson : JsonSerializerContext;
