using System.Diagnostics;
using System.Text.RegularExpressions;
using Dpwa.Execution;
using Dpwa.Peers;
using Dpwa.Reconciliation;

namespace Dpwa.Join;

/// <summary>The worker that has written a checkpoint.</summary>
/// <param name="Scope">The hash of its cluster and of its run's name. The run's ID would not do, because a rollback inherits it.</param>
/// <param name="Training">The position of the training in its program.</param>
/// <param name="Rank">Its rank.</param>
internal readonly record struct CheckpointSource(ulong Scope, byte Training, int Rank);

/// <summary>A complete checkpoint on the disk.</summary>
/// <param name="Name">The name of its file or folder.</param>
/// <param name="Source">The worker that has written it; <c>default</c> if it has no state of Dpwa.</param>
/// <param name="ContainedSteps">The steps that it contains.</param>
internal sealed record FoundCheckpoint(string Name, CheckpointSource Source, long ContainedSteps)
{
    public ProgressKey Progress => ProgressKey.OfSteps(ContainedSteps);
}

/// <summary>Recognizes a checkpoint that the user has chosen over a newer one, so that the relay's model does not overrule it.</summary>
/// <remarks>
/// A machine that replaces a lost one loads the newest checkpoint, and wants the relay's model if that is newer still. A user who
/// rolls back instead loads a checkpoint although a newer one lies beside it. The replacement machines of the new run then load
/// that old checkpoint too. To tell them from another rollback, a run remembers its <see cref="Origin"/>.
/// </remarks>
internal sealed partial class RollbackCheck(WorkerContext context)
{
    public const string Remedy = "To roll back to the checkpoint, start a new run from it: add '--run NAME' on every machine";

    public const string RemedyWithoutToken = "To roll back to the checkpoint, stop all workers before you start them from it";

    /// <summary>The ID of the checkpoint that the program has loaded; 0 if there is none.</summary>
    private ulong _loadedId;

    /// <summary>The progress of the newest checkpoint that the user has passed over; null if there is none.</summary>
    private ProgressKey? _newest;

    /// <summary>Whether the loaded checkpoint was written in another cluster, or under another run name.</summary>
    private bool _isOfOtherRun;

    /// <summary>The ID of the checkpoint from which the run began; 0 if there is none.</summary>
    public ulong Origin { get; set; }

    /// <summary>The names of the loaded checkpoint and of the newest one; null unless the user has passed over one.</summary>
    public (string Loaded, string Newer)? Choice { get; private set; }

    /// <summary>Whether the program has loaded a checkpoint of this run. One without a state of Dpwa is assumed to be one.</summary>
    public bool HasOwnCheckpoint { get; private set; }

    /// <summary>Whether the loaded checkpoint was compared with those beside it. That needs its path, which Dpwa may lack.</summary>
    public bool HasCompared { get; private set; }

    /// <summary>See <see cref="CheckpointSource.Scope"/>.</summary>
    public ulong Scope => NameHash.Of(context.Options.Scope);

    /// <summary>Notes the checkpoint that the program has loaded. One from another run is the origin of this one.</summary>
    public void Load(string state, CheckpointSource source)
    {
        _loadedId = NameHash.Of(state);
        Choice = null;
        HasCompared = false;
        _newest = null;
        _isOfOtherRun = source.Scope != Scope;
        HasOwnCheckpoint = !_isOfOtherRun;
        if (_isOfOtherRun)
            Origin = _loadedId;
    }

    /// <summary>Identifies a checkpoint by its steps, unless it had a state of Dpwa.</summary>
    public void LoadSteps(double steps)
    {
        if (_loadedId != 0)
            return;
        _loadedId = BitConverter.DoubleToUInt64Bits(steps);
        HasOwnCheckpoint = true;
        Origin = _loadedId;
    }

    /// <summary>Compares the loaded checkpoint with one that lies beside it, and was completed at a time in UTC.</summary>
    public void Compare(FoundCheckpoint loaded, FoundCheckpoint other, DateTime writtenAt)
    {
        HasCompared = true;
        if (!other.Progress.IsAheadOf(_newest ?? loaded.Progress) || !IsSameRun(loaded.Source, other.Source))
            return;
        if (NameOfLatest().IsMatch(loaded.Name) || AreNamedByRank(loaded, other))
            return;

        // A checkpoint that was completed after this program started is not one that the user has passed over.
        using var program = Process.GetCurrentProcess();
        if (writtenAt >= program.StartTime.ToUniversalTime())
            return;
        Choice = (loaded.Name, other.Name);
        _newest = other.Progress;
    }

    /// <summary>Returns true if the model of a run with this origin would undo the user's choice; otherwise, false.</summary>
    public bool IsUndoneBy(ulong origin) => Choice is not null && !HasLoaded(origin);

    /// <summary>Returns true if a run began from one checkpoint, and the program has loaded another that it has not written.</summary>
    public bool IsForeignTo(ulong origin) => _isOfOtherRun && origin != 0 && !HasLoaded(origin);

    /// <summary>Returns true if the program has loaded the checkpoint with this ID; otherwise, false.</summary>
    public bool HasLoaded(ulong checkpoint) => _loadedId != 0 && checkpoint == _loadedId;

    /// <summary>Ends the check. If no model was ahead of a chosen checkpoint, the run begins again from that.</summary>
    public void End(bool isFurthest)
    {
        if (isFurthest && Choice is not null)
            Origin = _loadedId;
        Choice = null;
        _isOfOtherRun = false;
    }

    private bool IsSameRun(CheckpointSource loaded, CheckpointSource other)
    {
        if (other.Training != loaded.Training)
            return false;
        return other.Scope == loaded.Scope || other.Scope == Scope;
    }

    /// <summary>Recognizes one file per worker, such as w1.pt and w2.pt. One of them is always a little newer.</summary>
    private static bool AreNamedByRank(FoundCheckpoint loaded, FoundCheckpoint other) =>
        loaded.Source.Rank != other.Source.Rank && PlacesOfRank(loaded).Intersect(PlacesOfRank(other)).Any();

    /// <summary>Finds the numbers in a checkpoint's name that equal the rank of its source, counted from 0 or from 1.</summary>
    private static IEnumerable<(int Index, int FirstRank)> PlacesOfRank(FoundCheckpoint checkpoint)
    {
        foreach ((int index, Match digits) in Digits().Matches(checkpoint.Name).Index())
        {
            if (!int.TryParse(digits.Value, out int number))
                continue;
            int firstRank = number - checkpoint.Source.Rank;
            if (firstRank is 0 or 1)
                yield return (index, firstRank);
        }
    }

    /// <summary>A program that loads last.ckpt means the newest, even if its predecessor was lost just after it wrote best.ckpt.</summary>
    [GeneratedRegex(@"^(last|latest)(-v\d+)?(\.|$)")]
    private static partial Regex NameOfLatest();

    [GeneratedRegex("[0-9]+")]
    private static partial Regex Digits();
}
