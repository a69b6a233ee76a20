using Dpwa.FinalMerge;
using Dpwa.Storage;

namespace Dpwa;

/// <summary>The result of <c>FinalMerge</c>. Use it to save the final model exactly once and to inspect the run.</summary>
/// <example>
/// Run this on every worker. One worker writes the file, and the others wait for it.
/// <code>
/// MergeResult result = dpwa.FinalMerge();
/// result.Save("model.dat", path =&gt; net.save(path));
/// Console.WriteLine(result.Summary.Outcome);
/// </code>
/// </example>
public sealed class MergeResult
{
    private readonly string _worker;
    private RunSummary _summary = new() { Outcome = RunOutcome.Finished };

    internal MergeResult(string worker, Saving? saving)
    {
        _worker = worker;
        Saving = saving;
    }

    /// <summary>The number of other workers whose work is in the final model.</summary>
    public int Merged => _summary.Workers.Count(one => !one.IsMissing && one.Name != _worker);

    /// <summary>The names of the workers whose models are not in the mean. <see cref="Summary"/> gives the reasons.</summary>
    public IReadOnlyList<string> Missing =>
        [.. _summary.Workers.Where(one => one.IsMissing && (Saving is not null || one.Name != _worker)).Select(one => one.Name)];

    /// <summary>Whether this worker's weights are the final model.</summary>
    /// <remarks>
    /// With sparse gossip and shared data, that is true only in the worker that saves, and the others keep their own, nearly equal
    /// weights. To change that, set <see cref="DpwaOptions.FinalModel"/>.
    /// </remarks>
    public bool HasFinalModel { get; internal set; } = true;

    /// <summary>The summary of the run. It includes the worker that saves the model and the path, once they are known.</summary>
    public RunSummary Summary
    {
        get
        {
            if (Saving is null)
                return _summary;
            (string worker, string? path) = Saving.Saver;
            return _summary with
            {
                SavedBy = worker,
                SavedTo = path,
                HaveSavesFailed = HaveSavesFailed && path is null,
                RescueFile = Saves || HaveSavesFailed ? RescueFile : null,
            };
        }

        internal set => _summary = value;
    }

    /// <summary>Whether this worker is the saver.</summary>
    internal bool Saves => Saving?.Saves ?? false;

    /// <inheritdoc cref="Saving.Follows"/>
    internal bool Follows => Saving?.Follows ?? false;

    /// <summary>A number that is equal in all workers with the same final model; 0 if the run has ended without this one.</summary>
    internal uint ModelId => Saving?.ModelId ?? 0;

    /// <summary>Whether the run is complete if this worker's program succeeds: the model is saved, or that program saves it.</summary>
    internal bool CompletesRun
    {
        get
        {
            if (!Summary.IsFinal)
                return false;
            if (Summary.SavedTo is not null)
                return true;

            // A saver that has not released its standbys was preempted, even if it exits with 0.
            return Saves && Saving is not { HasStandbys: true, IsSettled: false };
        }
    }

    /// <summary>This worker's part in the saving; null if the run has ended without it.</summary>
    internal Saving? Saving { get; }

    /// <summary>The file in which this worker keeps the final model until a save is confirmed, or null.</summary>
    internal string? RescueFile { get; set; }

    /// <summary>Whether this worker was the last that could save, and has failed.</summary>
    internal bool HaveSavesFailed { get; set; }

    /// <summary>Without a final model: 0 if this worker has chosen to leave or has come too late, and 1 if it has failed.</summary>
    internal int ExitCode { get; init; }

    /// <summary>Whether the run has ended without this worker, whose model may be untrained. Its program must not go on.</summary>
    internal bool HasMissedEnd { get; set; }

    /// <summary>Whether the run went on while this worker paused, and the method has not merged its moving averages.</summary>
    internal bool HasStaleAverages { get; init; }

    /// <summary>The token of the final merge, which also shortens the waits after it.</summary>
    internal CancellationToken Cancellation { get; set; }

    /// <summary>Gives this worker the final model before it saves in place of another.</summary>
    internal Action? TakeFinalModel { get; set; }

    /// <summary>Returns true if <see cref="KeepFinalModel"/> would read the model.</summary>
    internal Func<bool> NeedsLiveModel { get; init; } = static () => false;

    /// <summary>Passes the weights that the program is about to save to the relay, if they have changed since the merge.</summary>
    internal Action? KeepFinalModel { get; set; }

    /// <summary>Saves the final model on one worker. Call it on every worker, before you dispose the connection.</summary>
    /// <remarks>
    /// The model is written under a temporary name and then renamed, so a crash never leaves a partial file. The other
    /// workers block until <paramref name="write"/> has returned. If it throws, or the saving worker fails, exits or takes more than ten
    /// minutes, the next rank saves the model instead. You can call this method several times, and each call fails over separately.
    /// If all workers fail, the last one writes the weights to <c>*.final.safetensors</c> in its working directory.
    /// If you have changed the weights since the merge, for example by loading the best ones, <c>dpwa pull</c> gets those too.
    /// </remarks>
    /// <param name="path">The file or folder of the final model. Missing parent folders are created.</param>
    /// <param name="write">A callback that writes the model to the temporary path that it receives.</param>
    /// <param name="cancellationToken">
    /// Ends the wait for another worker's save, but never this worker's own. The default is the token of the final merge.
    /// </param>
    /// <returns>
    /// The path of the saved model if this worker saved it; otherwise, null. If <paramref name="path"/> holds a better model of this run,
    /// or may hold the model of peers that this worker never reached, it is a name such as <c>model.w2.dat</c>, with a warning.
    /// </returns>
    public string? Save(string path, Action<string> write, CancellationToken cancellationToken = default)
    {
        ArgumentException.ThrowIfNullOrEmpty(path);
        ArgumentNullException.ThrowIfNull(write);
        BeginSave(path);
        if (cancellationToken.CanBeCanceled)
            Cancellation = cancellationToken;
        if (!AwaitTurnUnlessCanceled())
            return null;
        try
        {
            if (!HasFinalModel)
                TakeFinalModel?.Invoke();
            KeepFinalModel?.Invoke();
            string temporary = TemporaryFor(path);
            Directory.CreateDirectory(Path.GetDirectoryName(temporary)!);
            write(temporary);
            return ConfirmSave(path, temporary);
        }
        catch
        {
            FailSave();
            throw;
        }
    }

    /// <inheritdoc cref="Saving.Begin"/>
    internal void BeginSave(string path) => Saving?.Begin(path);

    /// <summary>Waits until this worker must write the save (true), or another one has (false). Returns null after the limit.</summary>
    internal bool? AwaitTurn(TimeSpan limit)
    {
        if (Saving is null)
            return false;
        return Saving.TryAwaitTurn(limit) ? Saving.IsDue : null;
    }

    /// <inheritdoc cref="Saving.TemporaryFor"/>
    internal string TemporaryFor(string path) => Saving!.TemporaryFor(path);

    /// <inheritdoc cref="Saving.Confirm"/>
    internal string ConfirmSave(string path, string? written) => Saving!.Confirm(path, written);

    /// <inheritdoc cref="Saving.Fail"/>
    internal void FailSave() => Saving?.Fail();

    /// <inheritdoc cref="Saving.StandBy"/>
    internal int? StandBy(TimeSpan limit) => Saving is null ? ExitCode : Saving.StandBy(limit);

    internal void DeleteRescueFile()
    {
        if (RescueFile is not null)
            BestEffort.Delete(RescueFile);
        RescueFile = null;
    }

    /// <summary>The limit is long enough for a canceled worker to replace a saver that is canceled too, and exits without saving.</summary>
    private bool AwaitTurnUnlessCanceled()
    {
        while (true)
        {
            if (AwaitTurn(TimeSpan.FromSeconds(2)) is { } isDue)
                return isDue;
            if (StopSignal.Cancels(Cancellation))
                return false;
        }
    }

    /// <summary>Returns a description of the result.</summary>
    public override string ToString() =>
        $"merged with {Merged} {(Merged == 1 ? "worker" : "workers")}"
        + (Missing.Count == 0 ? "" : $", without {string.Join(", ", Missing)}");
}
