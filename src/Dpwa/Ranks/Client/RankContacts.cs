using System.Collections.Concurrent;
using System.Security.Cryptography;
using Dpwa.Hosting;
using Dpwa.Transport;

namespace Dpwa.Ranks.Client;

/// <summary>The answer from an address, or the reason why there is none.</summary>
internal sealed record RankReply(WorkerAddress From, RankAnswer? Answer, Failure Failure = default);

/// <summary>The addresses at which a run assigns its ranks.</summary>
/// <remarks>
/// <see cref="RankSearch"/> and <see cref="LeaseKeeper"/> send their requests through this class. Some addresses are often
/// down, so a transport failure becomes a <see cref="RankReply"/> without an answer instead of an exception.
/// </remarks>
/// <param name="me">The identity of this machine, with the run's options.</param>
/// <param name="rendezvous">The addresses of the token.</param>
/// <param name="known">Returns the last known addresses of the other workers, which outlive those of the token.</param>
internal sealed class RankContacts(Operator me, IReadOnlyList<WorkerAddress> rendezvous, Func<IEnumerable<WorkerAddress>> known)
{
    /// <summary>The number of workers that are asked in addition to the addresses of the token.</summary>
    private const int MaxKnown = 16;

    private readonly TaskCompletionSource<string> _stopped = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>For each address, whether it has answered the last request.</summary>
    private readonly ConcurrentDictionary<WorkerAddress, bool> _answers = new();

    /// <summary>The identity of this launch, which all its requests carry.</summary>
    public MachineId Machine { get; } = new(BitConverter.ToUInt64(RandomNumberGenerator.GetBytes(sizeof(ulong))), Environment.MachineName);

    /// <summary>Completes when <c>dpwa stop --all</c> has ordered this machine to stop. The result is the user who has run it.</summary>
    public Task<string> Stopped => _stopped.Task;

    public TimeProvider Time => me.Options.TimeProvider;

    public IReadOnlyList<WorkerAddress> Rendezvous => rendezvous;

    /// <summary>The addresses of the token, followed by some of the workers.</summary>
    public IEnumerable<WorkerAddress> All => rendezvous.Union(known().Take(MaxKnown).Select(worker => worker with { Name = "" }));

    public async Task<RankReply> AskAsync(WorkerQuery query, WorkerAddress address, RankRequest request, CancellationToken ct)
    {
        try
        {
            RankAnswer answer = await query.AskAsync(request with { Machine = Machine }, ct);

            // The machine stores its rank, so a wrong one would outlast this launch.
            if (answer.Rank >= me.Options.Discovery?.Gossip)
                throw new TransportException(new Failure(FailureKind.Protocol, $"{address} has sent a rank that the token does not have"));
            _answers[address] = true;
            if (answer.StoppedBy is { } user)
                _stopped.TrySetResult(user);
            return new(address, answer);
        }
        catch (TransportException e)
        {
            if (!ct.IsCancellationRequested)
                _answers[address] = false;
            return new(address, null, e.Failure);
        }
    }

    /// <summary>Returns a query that keeps its connection.</summary>
    public WorkerQuery Open(WorkerAddress address) => me.Query(address);

    /// <summary>Sends a request to several addresses at once, and returns their replies in the same order.</summary>
    public Task<RankReply[]> AskAsync(IEnumerable<WorkerAddress> addresses, RankRequest request) =>
        Task.WhenAll(addresses.Select(async address =>
        {
            using WorkerQuery query = Open(address);
            return await AskAsync(query, address, request, CancellationToken.None);
        }));

    /// <summary>Tells the addresses that are up that this machine exits, so that nobody takes it for one that has failed.</summary>
    public Task ReportExitAsync() => AskAsync(
        rendezvous.Where(address => _answers.GetValueOrDefault(address)), new RankRequest(RankAction.Probe) { HasExited = true });

    /// <summary>Finds out which addresses answer.</summary>
    /// <exception cref="DpwaJoinException">One of them reports that the run has ended or cannot go on, or stops this machine.</exception>
    public async Task<RankReply[]> ProbeAsync(IEnumerable<WorkerAddress> addresses)
    {
        RankReply[] replies = await AskAsync(addresses, new(RankAction.Probe));
        foreach (RankReply reply in replies)
        {
            if (reply.Failure.CloseReason is CloseReason.Complete or CloseReason.Stopped)
                throw new DpwaJoinException(DescribeEnd(reply, me.Options.Run), hasRunEnded: true);

            // Another address might admit this machine, which would then begin the run again.
            if (reply.Failure.CloseReason is CloseReason.Unreadable or CloseReason.OnlyWeights)
                throw new DpwaJoinException($"Cannot join the run: {Explain(reply)}");
        }

        if (Stopped.IsCompleted)
            throw DpwaJoinException.StoppedBy(await Stopped);
        return replies;
    }

    /// <summary>Returns the description of a failed attempt to reach the run, with its remedies.</summary>
    public static string Explain(RankReply reply) => reply.Failure switch
    {
        { CloseReason: CloseReason.NoSuchRun } => $"{reply.Failure.Text}. Check --run. 'dpwa runs' lists the runs that it keeps.",
        { CloseReason: CloseReason.Unreadable } => $"{reply.Failure.Text}. The relay's log says why.",
        { CloseReason: CloseReason.OnlyWeights } =>
            $"{reply.Failure.Text}. Get them with 'dpwa pull', load them in your program, and choose a new name with --run.",
        { IsAway: true } or { Kind: FailureKind.NotReady } => $"""
            {reply.Failure.Text}.
            - Check that 'dpwa relay' or a worker runs there. If it was a worker that has failed, run 'dpwa token' on another one.
            - Check that its firewall allows port {reply.From.Port}.
            - If this machine reaches {reply.From.Host} at another address, pass --via. If it is this machine, pass --address {reply.From}.
            """,
        { Identity: IdentityFault.OtherAuthority or IdentityFault.Encrypted } =>
            $"the token does not belong to the run at {reply.From}, or its key has been rotated. Use the token of the relay or the "
                + "worker that runs there.",
        { Kind: FailureKind.OtherCluster } => $"{reply.From} has no run of this name. Check --run, or the option 'run'.",
        _ => $"{reply.Failure.Sentence}.",
    };

    /// <summary>Like <see cref="Explain"/>, for a command such as <c>dpwa pull</c>, which lacks the options of a joining machine.</summary>
    public static string ExplainToTool(WorkerAddress address, Failure failure) => failure.IsAway
        ? $"{failure.Text}. Check that 'dpwa relay' or a worker runs there."
        : Explain(new RankReply(address, Answer: null, failure));

    private static string DescribeEnd(RankReply reply, string name)
    {
        const string chooseName = "choose a new name with --run or the option 'run'";
        string run = name is "" ? "The run of this token" : $"The run '{name}'";
        if (reply.Failure.CloseReason == CloseReason.Complete)
            return $"{run} is already complete, as {reply.From} reports. To train again, {chooseName}.";
        return $"{run} was stopped before it was complete, as {reply.From} reports. If that was not early stopping, continue it: "
            + $"{chooseName}, and let the program resume from its last checkpoint.";
    }
}
