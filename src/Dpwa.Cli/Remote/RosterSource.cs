using Dpwa.Hosting;
using Dpwa.Ranks;
using Dpwa.Transport;

namespace Dpwa.Cli.Remote;

/// <summary>An address of a token, and its last answer to a <see cref="RosterRequest"/>.</summary>
internal sealed class RosterSource(WorkerAddress address, WorkerQuery query) : IDisposable
{
    private volatile Reply _last = new(Answer: null, Failure: default, StoppedOwner: null);
    private Task _asking = Task.CompletedTask;

    public WorkerAddress Address => address;

    /// <summary>The answer to the last request; null if that has failed.</summary>
    public RosterAnswer? Answer => _last.Answer;

    public Failure Failure => _last.Failure;

    /// <summary>Whether a member of the token listens here, even if it has no run of this name.</summary>
    public bool IsReachable => _last is { Answer: not null } or { Failure.Kind: FailureKind.OtherCluster };

    /// <summary>Returns true if this address was part of a machine, has accepted the order to stop it, and has gone since.</summary>
    public bool HasGoneWith(MachineId machine) => _last is { Failure.IsAway: true } last && last.StoppedOwner == machine.Launch;

    /// <summary>Sends a request, unless the previous one is still in progress.</summary>
    public Task AskAsync(RosterRequest request, CancellationToken ct)
    {
        if (_asking.IsCompleted) _asking = SendAsync(request, ct);
        return _asking;
    }

    /// <summary>Returns the runs of the relay at this address; none if there is no relay.</summary>
    public async Task<IReadOnlyList<Schema.RunListing>> ListRunsAsync(CancellationToken ct)
    {
        try
        {
            await _asking;

            // The relay has assigned the open connection to one run, which knows nothing of the others.
            query.Disconnect();
            return (await query.ListRunsAsync(ct)).Runs;
        }
        catch (TransportException)
        {
            return [];
        }
    }

    public void Dispose() => query.Dispose();

    private async Task SendAsync(RosterRequest request, CancellationToken ct)
    {
        try
        {
            RosterAnswer answer = await query.AskAsync(request, ct);
            bool stopsOwner = answer.Owner is { } owner && request.Stop.Contains(owner);
            _last = new Reply(answer, Failure: default, stopsOwner ? answer.Owner : null);

            // A relay keeps a run and its model in memory for as long as the run has a connection.
            if (answer.Machines is []) query.Disconnect();
        }
        catch (TransportException e)
        {
            _last = _last with { Answer = null, Failure = e.Failure };
        }
    }

    /// <param name="StoppedOwner">The <see cref="RosterAnswer.Owner"/>, if the last request that was answered has stopped it.</param>
    private sealed record Reply(RosterAnswer? Answer, Failure Failure, ulong? StoppedOwner);
}
