using Dpwa.Configuration;

namespace Dpwa.Ranks.Client;

/// <summary>The request to join a run.</summary>
/// <param name="Token">The token of the run.</param>
/// <param name="Local">The number of workers on this machine.</param>
/// <param name="Names">The workers to run; empty to use this machine's earlier ranks, or free ones.</param>
/// <param name="Wait">How long to wait for a rank and for the other machines; null for the defaults.</param>
internal sealed record JoinRequest(JoinToken Token, int? Local, IReadOnlyList<string> Names, TimeSpan? Wait)
{
    /// <inheritdoc cref="JoinRecord.Logs"/>
    public string Logs { get; init; } = "";

    /// <summary>The program of the workers, and its arguments.</summary>
    public IReadOnlyList<string> Command { get; init; } = [];

    /// <summary>The name of the run; null for that of the configuration.</summary>
    public string? Run { get; init; }

    /// <summary>Whether this machine has created the token, so that the machines wait for each other while the user copies it.</summary>
    public bool Invites { get; init; }

    /// <summary>A message for the user about the choice of the token, or null.</summary>
    public string? Note { get; init; }

    /// <summary>The address at which others reach this machine; null for that of its network interface.</summary>
    public HostAndPort? Address { get; init; }

    /// <summary>The port to listen on, if the user has named one.</summary>
    public int? Port { get; init; }

    /// <summary>The address at which this machine reaches the first address of the token, if that differs.</summary>
    public HostAndPort? Via { get; init; }
}
