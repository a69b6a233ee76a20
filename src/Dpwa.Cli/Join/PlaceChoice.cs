using Dpwa.Security;

namespace Dpwa.Cli.Join;

/// <summary>
/// Decides whether a run rejoins a stored training or begins a new one. A token names its training. An invitation rejoins only an
/// unfinished training with the same log directory, world size and command, so two experiments never share a key.
/// </summary>
internal static class PlaceChoice
{
    /// <summary>Returns this machine's place, with a message for the user if an earlier training is involved.</summary>
    /// <param name="logs">The full path of the log directory.</param>
    /// <exception cref="LaunchException">The place cannot be stored.</exception>
    public static (SavedPlace Place, string? Note) Make(JoinRequest request, IReadOnlyList<string> command, string logs) =>
        request.Token is { } token ? Join(token, command, logs) : Invite(request.Workers, command, logs);

    private static (SavedPlace, string?) Join(JoinToken token, IReadOnlyList<string> command, string logs)
    {
        if (SavedPlace.TryResume(logs, place => place.Cluster == token.Cluster && (!place.HasInvited || place.Logs == logs)) is not { } own)
            return (Create(token.Key, token.Workers, command, logs, hasInvited: false), null);

        // Machines may use different commands, for example for their batch sizes, so this is no error.
        return (own, own.Record.Command.SequenceEqual(command) ? null
            : $"The command differs from this machine's earlier one ({JoinLine.Format(own.Record.Command)}), but the token is the same, "
                + "so the workers continue that training's model. For a new experiment, invite again and use the new token.");
    }

    private static (SavedPlace, string?) Invite(int workers, IReadOnlyList<string> command, string logs)
    {
        if (SavedPlace.TryResume(logs, IsSameTraining) is { } own)
        {
            return (own, "Rejoining the unfinished training with the same command: its token is still valid, and machines that still "
                + $"run provide its model. To begin a new training instead, delete {own.Folder}.");
        }

        PlaceRecord? earlier = SavedPlace.All().Select(place => place.Record).FirstOrDefault(WasBegunHere);
        string? reason = earlier switch
        {
            null => null,
            { IsFinished: true } => "the previous one has completed",
            _ when earlier.Workers != workers => $"the previous one had --workers {earlier.Workers}",
            _ => $"the previous one had another command ({JoinLine.Format(earlier.Command)})",
        };
        return (Create(JoinToken.NewKey(), workers, command, logs, hasInvited: true), reason is null ? null
            : $"Beginning a new training with a new token, because {reason}. The other machines must join with the new line.");

        bool WasBegunHere(PlaceRecord place) => place.HasInvited && place.Logs == logs;
        bool IsSameTraining(PlaceRecord place) =>
            WasBegunHere(place) && !place.IsFinished && place.Workers == workers && place.Command.SequenceEqual(command);
    }

    private static SavedPlace Create(string key, int workers, IReadOnlyList<string> command, string logs, bool hasInvited) =>
        SavedPlace.Create(
            new(JoinToken.ClusterOf(key), workers, Environment.MachineName, logs, hasInvited) { Command = [.. command] }, key);
}
