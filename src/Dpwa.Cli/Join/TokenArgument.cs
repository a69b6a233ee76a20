using Dpwa.Cli.Run.Processes;
using Dpwa.Cluster.Rendezvous;
using Dpwa.Configuration;
using Dpwa.Transport.Security;

namespace Dpwa.Cli.Join;

/// <summary>Creates a token, or reads one that is given directly, in a file or in an environment variable.</summary>
internal static class TokenArgument
{
    public const string Variable = "DPWA_TOKEN";

    /// <summary>Returns the token of a new run, with a method or the default one.</summary>
    /// <exception cref="LaunchException">There are too many workers.</exception>
    public static JoinToken Create(int workers, string? method, params IEnumerable<WorkerAddress> addresses)
    {
        if (workers > WorkerNames.MaxWorkers)
            throw new LaunchException($"--workers must be at most {WorkerNames.MaxWorkers} for a run with a token.");
        if (workers > GossipMethods.MaxOneWayWorkers && method is not (GossipMethods.AdPsgd or GossipMethods.Pull))
        {
            throw new LaunchException(
                $"--workers must be at most {GossipMethods.MaxOneWayWorkers}, because each worker sends to all others. "
                + "For more workers on a fast network, use 'dpwa run --invite --method ad-psgd'.");
        }

        return JoinToken.Of(JoinToken.NewKey(), workers, addresses)!;
    }

    /// <summary>Returns the token of an argument, or that of the variable if there is no argument.</summary>
    /// <param name="argument">The argument, or null.</param>
    /// <param name="user">The option or the command that needs the token, for messages.</param>
    /// <exception cref="LaunchException">There is no token.</exception>
    /// <exception cref="DpwaConfigurationException">The token is invalid.</exception>
    public static JoinToken Read(string? argument, string user)
    {
        if (argument is null)
        {
            return Environment.GetEnvironmentVariable(Variable) is { } text && !string.IsNullOrWhiteSpace(text)
                ? JoinToken.Parse(text)
                : throw new LaunchException($"{user} requires a token. Pass it directly, in a file, or in {Variable}.");
        }

        if (File.Exists(argument)) return JoinToken.Parse(SecretFile.ReadPublic(argument, "a token"));
        OwnArguments.Hide(argument);
        return argument.TrimStart().StartsWith(JoinToken.Prefix, StringComparison.Ordinal)
            ? JoinToken.Parse(argument)
            : throw new LaunchException($"The value of {user} is neither a file nor a token (tokens start with '{JoinToken.Prefix}'). "
                + "Get one from 'dpwa token'.");
    }
}
