using System.Text.Json;
using System.Text.Json.Serialization;
using Dpwa.Membership;
using Dpwa.Storage;

namespace Dpwa.Hosting;

/// <summary>A process of a worker's command that has begun to train.</summary>
/// <param name="Hash">The hash of its command line and working directory, by which a restart recognizes it; empty if it has none.</param>
/// <param name="First">The number of its first training.</param>
/// <param name="Next">The number of the training after its last one; 0 unless it has succeeded.</param>
internal sealed record ProgramEntry(string Hash, byte First, byte Next = 0);

/// <summary>A training with more progress than a restart may throw away.</summary>
/// <param name="Number">Its number.</param>
/// <param name="Start">See <see cref="CommandHistory.Start"/>.</param>
internal sealed record AdvancedTraining(byte Number, string Start);

/// <summary>Numbers the trainings of the command that <c>dpwa run</c> starts for a worker, which may run several programs.</summary>
/// <remarks>
/// A program's first training has the number at which the last successful program has stopped. So a retry, which runs its program from
/// the top, gets the same numbers again. A restarted command counts from 1, and recognizes the programs that it has run before.
/// </remarks>
internal sealed record CommandHistory
{
    private const string Entry = "history.json";

    /// <summary>Identifies the latest start of the command.</summary>
    public required string Start { get; init; }

    /// <summary>The programs of all starts, in the order in which they first ran.</summary>
    public required ProgramEntry[] Programs { get; init; }

    /// <summary>The index of the current program, or else of the one that is expected next.</summary>
    public int Position { get; init; }

    /// <summary>The number of that program's first training.</summary>
    public required byte Number { get; init; }

    /// <summary>The number of the latest training that any start has begun.</summary>
    public required byte Latest { get; init; }

    /// <summary>Whether the command has been restarted, and has yet to reach the <see cref="Latest"/> training.</summary>
    public bool IsCatchingUp { get; init; }

    /// <summary>Whether a program of this start has begun a training, and none has since ended it and succeeded.</summary>
    public bool IsUnfinished { get; init; }

    /// <summary>The latest training that has got too far to begin again, and the start in which it did; null if there is none.</summary>
    public AdvancedTraining? Advanced { get; init; }

    /// <summary>The saver of the last program, if that has succeeded and the saver belongs to another launcher; otherwise, null.</summary>
    public string? RemoteSaver { get; init; }

    /// <summary>The number after the current program if an earlier start has gone on from it; otherwise, null.</summary>
    [JsonIgnore]
    public byte? NumberAfterSkip
    {
        get
        {
            ProgramEntry current = Programs[Position];
            bool hasEndedTraining = current.Next != 0 && current.Next != current.First;
            bool hasSuccessor = Programs.Skip(Position + 1).Any(later => later.First == current.Next);
            return hasEndedTraining && hasSuccessor ? current.Next : null;
        }
    }

    /// <summary>Returns the stored history; null if there is no valid one.</summary>
    public static CommandHistory? In(StateStore store) => StoredJson.TryParse(store.Read(Entry), CommandJson.Default.CommandHistory);

    /// <summary>Returns the history with which a program of the given start begins.</summary>
    public static CommandHistory Of(string start, CommandHistory? stored)
    {
        if (stored?.Start == start)
            return stored;
        return new()
        {
            Start = start,
            Programs = stored?.Programs ?? [],
            Number = 1,
            Latest = stored?.Latest ?? 1,
            IsCatchingUp = true,
            Advanced = stored?.Advanced,
        };
    }

    public void Write(StateStore store) => store.TryWrite(Entry, JsonSerializer.Serialize(this, CommandJson.Default.CommandHistory));

    /// <summary>Makes a program the current one. One that has run before keeps its number.</summary>
    public CommandHistory WithProgram(string hash)
    {
        CommandHistory begun = this with { IsUnfinished = true, RemoteSaver = null };
        int known = hash is "" ? -1 : Array.FindIndex(Programs, Position, program => program.Hash == hash);
        if (known >= 0)
            return begun with { Position = known, Number = Programs[known].First };
        return begun with { Position = Programs.Length, Programs = [.. Programs, new ProgramEntry(hash, Number)] };
    }

    /// <summary>Notes that the current program has begun a training.</summary>
    public CommandHistory WithTraining(byte number) =>
        IsBefore(number, Latest) ? this : this with { Latest = number, IsCatchingUp = false };

    /// <summary>Returns true if <see cref="Advanced"/> already has this training of this start, or a later training.</summary>
    public bool KnowsOfProgress(byte number)
    {
        if (Advanced is null)
            return false;
        if (Advanced.Number == number)
            return Advanced.Start == Start;

        // A restarted command may pass through an earlier training again, on its way to the one that has advanced.
        return IsBefore(number, Advanced.Number);
    }

    /// <summary>Notes that the current program has succeeded.</summary>
    public CommandHistory WithSuccess(byte next, string? remoteSaver)
    {
        ProgramEntry[] programs = [.. Programs];
        programs[Position] = programs[Position] with { Next = next };
        return this with { Programs = programs, Position = Position + 1, Number = next, IsUnfinished = false, RemoteSaver = remoteSaver };
    }

    private static bool IsBefore(byte training, byte other) => new RunId { Number = training }.Precedes(new RunId { Number = other });
}

[JsonSourceGenerationOptions(JsonSerializerDefaults.Web, GenerationMode = JsonSourceGenerationMode.Metadata)]
[JsonSerializable(typeof(CommandHistory))]
internal sealed partial class CommandJson : JsonSerializerContext;
