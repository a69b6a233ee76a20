using Dpwa.Cli.Output;
using Dpwa.Monitoring;
using Spectre.Console;

namespace Dpwa.Cli.Watch;

/// <summary>The progress of a run through its plan.</summary>
/// <param name="Done">The part of the plan that is done, from 0 to 1.</param>
/// <param name="SecondsLeft">The estimated time until the plan is complete; null if it is not known, or nobody trains.</param>
internal sealed record ClusterProgress(double Done, double? SecondsLeft)
{
    /// <summary>The columns that the longest usual percentage and time need beside the bar.</summary>
    private const int TextWidth = 27;

    private const int ShortestBar = 10;

    /// <summary>The position in the program's own steps, or null.</summary>
    public ProgramStep? Step { get; init; }

    /// <summary>The recent loss of all workers, or null.</summary>
    public double? Loss { get; init; }

    /// <summary>The samples that all workers have trained on, or null.</summary>
    public long? Samples { get; init; }

    /// <summary>The samples per second of all workers together, or null.</summary>
    public double? SamplesPerSecond { get; init; }

    /// <summary>The number of workers that train, or null.</summary>
    public int? Workers { get; init; }

    /// <summary>The workers, the loss, the throughput and the time left, as far as they are known, each after a comma.</summary>
    public string Details
    {
        get
        {
            string text = "";
            if (Workers is { } workers) text += $", {Screen.Plural(workers, "worker")}";
            if (Loss is { } loss) text += $", loss {loss:G4}";
            if (SamplesPerSecond is { } rate) text += rate < 10 ? $", {rate:0.0#} samples/s" : $", {rate:N0} samples/s";
            if (TimeLeft is { } time) text += $", {time}";
            return text;
        }
    }

    /// <summary>The time left in words, as coarse as the estimate is; null if it is not known.</summary>
    public string? TimeLeft => SecondsLeft switch
    {
        null => null,
        < 5 => "a few seconds left",
        < 57.5 and { } s => $"about {5 * Math.Round(s / 5):0} s left",
        < 90 * 60 and { } s => $"about {s / 60:0} min left",
        < 36 * 3600 and { } s => $"about {s / 3600:0.#} h left",
        { } s => $"about {s / 86400:#,0.#} days left",
    };

    /// <summary>The part that is done, rounded down, such as <c>42%</c>.</summary>
    public string Percent => $"{Math.Floor(100 * (decimal)Done):0}%";

    /// <summary>Returns the progress of the model that is furthest ahead, which the others soon have too; null without a plan.</summary>
    public static ClusterProgress? Of(IEnumerable<WorkerStatus> workers)
    {
        WorkerStatus[] planned = [.. workers.Where(worker => worker.Progress is not null).OrderByDescending(worker => worker.Progress)];
        if (planned is not [{ Progress: { } done }, ..]) return null;
        WorkerStatus? trainer = Array.Find(planned, worker => worker is { Phase: WorkerPhase.Training, SecondsLeft: not null });
        return new(done, done < 1 ? trainer?.SecondsLeft : null)
        {
            Step = planned[0].RunStep,
            Workers = trainer?.RunWorkers,
            Loss = planned[0].RunLoss,
            Samples = planned[0].RunSamples,
        };
    }

    /// <summary>Returns a line of at most this width, with a bar and the text. A bar that is too short to read is left out.</summary>
    public Markup Line(int width, int longestBar = int.MaxValue)
    {
        string text = $"[bold]{Percent}[/]";
        int room = width - TextWidth;
        if (Step is { } step)
        {
            // The text gets the room of the last step, so that the bar keeps its length.
            int stepWidth = $", {step with { Number = Math.Max(step.Number, step.Total) }}".Length;
            if (stepWidth <= room) text += $", {step}";
            room -= stepWidth;
        }

        if (TimeLeft is { } left) text += $", {left}";
        int length = Math.Min(room, longestBar);
        if (length < ShortestBar) return new(text);

        // The two parts differ in thickness too, for terminals without colours.
        int filled = (int)(Done * length);
        return new($"[aqua]{new string('━', filled)}[/][dim]{new string('─', length - filled)}[/]  {text}");
    }
}
