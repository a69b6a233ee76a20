using Dpwa.Cluster.Rendezvous;

namespace Dpwa.Cli.Join;

/// <summary>
/// Decides whether to rejoin a saved run or start a new one. A token identifies its run. <c>--invite</c> rejoins only an
/// unfinished run with the same log directory, world size and command, so two experiments never share a key.
/// </summary>
internal static class RunChoice
{
    /// <summary>Returns this machine's saved state, with a message for the user if an earlier run is involved.</summary>
    /// <param name="logs">The full path of the log directory.</param>
    /// <exception cref="LaunchException">The state cannot be stored.</exception>
    public static (SavedRun Saved, string? Note) Make(JoinRequest request, IReadOnlyList<string> command, string logs) =>
        request.Token is { } token ? Join(token, command, logs) : Invite(request.Workers, command, logs);

    private static (SavedRun, string?) Join(JoinToken token, IReadOnlyList<string> command, string logs)
    {
        if (SavedRun.TryResume(logs, saved => saved.Cluster == token.Cluster && (!saved.HasInvited || saved.Logs == logs)) is not { } own)
            return (Create(token.Key, token.Workers, command, logs, hasInvited: false), null);

        // Machines may use different commands, for example for their batch sizes, so this is not an error.
        return (own, own.Record.Command.SequenceEqual(command) ? null
            : $"The command differs from the one used earlier ({Invitation.Format(own.Record.Command)}), but the token is the same, so the "
                + "workers continue from that run's model. For a new experiment, use a new token.");
    }

    private static (SavedRun, string?) Invite(int workers, IReadOnlyList<string> command, string logs)
    {
        if (SavedRun.TryResume(logs, IsSameRun) is { } own)
        {
            return (own, "Rejoining the unfinished run that was started with the same command. Its token is still valid, and running "
                + $"peers will provide the model. To start a new run instead, delete {own.Folder}.");
        }

        SavedRunRecord? earlier = SavedRun.All().Select(saved => saved.Record).FirstOrDefault(WasBegunHere);
        string? reason = earlier switch
        {
            null => null,
            { IsFinished: true } => "the previous one has completed",
            _ when earlier.Workers != workers => $"the previous one had --workers {earlier.Workers}",
            _ => $"the previous one used a different command ({Invitation.Format(earlier.Command)})",
        };
        return (Create(JoinToken.NewKey(), workers, command, logs, hasInvited: true), reason is null ? null
            : $"Starting a new run with a new token, because {reason}. The other machines must join with the new token.");

        bool WasBegunHere(SavedRunRecord saved) => saved.HasInvited && saved.Logs == logs;
        bool IsSameRun(SavedRunRecord saved) =>
            WasBegunHere(saved) && !saved.IsFinished && saved.Workers == workers && saved.Command.SequenceEqual(command);
    }

    private static SavedRun Create(string key, int workers, IReadOnlyList<string> command, string logs, bool hasInvited) =>
        SavedRun.Create(
            new(JoinToken.ClusterOf(key), workers, Environment.MachineName, logs, hasInvited) { Command = [.. command] }, key);
}
