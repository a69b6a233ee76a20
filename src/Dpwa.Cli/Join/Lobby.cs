using Dpwa.Membership;
using Dpwa.Network;
using Dpwa.Rpc;
using Dpwa.Runtime;
using Microsoft.Extensions.Logging;

namespace Dpwa.Cli.Join;

/// <summary>
/// Stands in for a machine's workers until all machines are there: a worker without a model, which gives away places and spreads addresses.
/// Otherwise, a short training would be over before the user has pasted the line, and nobody could join while a program loads its model.
/// </summary>
internal sealed class Lobby : IAsyncDisposable
{
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(50);

    /// <summary>The time in which the other machines hear that the last one has come.</summary>
    private static readonly TimeSpan TimeToSpread = TimeSpan.FromSeconds(1.5);

    private readonly LoggerFactory _silent = new();
    private readonly SocketHost _host;
    private readonly RpcEndpoint _endpoint;
    private readonly AddressGossip _addresses;
    private readonly IReadOnlyList<WorkerAddress> _own;

    /// <param name="options">The training.</param>
    /// <param name="own">The workers of this machine. The first one's port is used.</param>
    /// <exception cref="DpwaBindException">That port is in use.</exception>
    public Lobby(DpwaOptions options, IReadOnlyList<WorkerAddress> own)
    {
        (_own, _host) = (own, new(options, own[0].Name));
        options = options with { LoggerFactory = _silent };
        WorkerParts worker = new WorkerRuntime(own[0], options, _host, new() { IsLobby = true }, new ThreadWaiter()).Worker;
        (_endpoint, _addresses) = (worker.Endpoint, worker.Addresses!);
        _addresses.Announce(own);
    }

    /// <summary>Raised in <see cref="WaitAsync"/> for each worker that comes.</summary>
    public event Action? Arrived;

    /// <summary>The workers, with the addresses that are known.</summary>
    public IReadOnlyList<WorkerAddress> Workers => _endpoint.Peers.Workers;

    /// <summary>Waits until all workers have come or some train already, and reports each one that comes.</summary>
    /// <param name="longest">The time after which the training begins without the others.</param>
    /// <param name="inviter">The worker in the token, if this machine has joined with one. Then it must find some worker.</param>
    /// <param name="say">Receives the messages for the user.</param>
    /// <param name="ct">Ends the wait.</param>
    /// <exception cref="LaunchException">This machine has joined with a token, and no worker answers.</exception>
    public async Task WaitAsync(TimeSpan longest, WorkerAddress? inviter, Action<string> say, CancellationToken ct)
    {
        HashSet<string> present = [.. _own.Select(node => node.Name)];
        int workers = Workers.Count;
        bool hasSaidWait = false;
        while (present.Count < workers && !_addresses.HasMetTraining && !ct.IsCancellationRequested)
        {
            // A machine that has joined must not train alone by mistake, unless its user does not want to wait at all.
            bool isOver = _endpoint.Now >= longest;
            if (inviter is not null && longest > TimeSpan.Zero && _addresses.FailureToMeet is { } failure
                && (isOver || failure.Identity == IdentityFault.OtherAuthority))
                throw Admission.Explain(failure, inviter);
            if (isOver)
            {
                say($"Starting with {present.Count} of {workers} workers. The others can still join.");
                return;
            }

            if (!hasSaidWait && _endpoint.Now > TimeToSpread)
            {
                if (inviter is not null && _addresses.FailureToMeet is not null)
                    say($"Nobody answers at {inviter.Address} yet. If the training is over, press Ctrl-C.");
                say($"Waiting for the other machines, for up to {longest.TotalSeconds:0} s. With --wait 0, the training begins at once.");
                hasSaidWait = true;
            }

            await Task.Delay(Pause, CancellationToken.None);
            foreach (string name in _addresses.Announced.Where(present.Add).Where(_ => !_addresses.HasMetTraining))
            {
                Arrived?.Invoke();
                say($"{name} is there: {present.Count} of {workers} workers.");
            }
        }

        if (!_addresses.HasMetTraining && workers > _own.Count)
            await Task.Delay(TimeToSpread, ct).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    /// <summary>Frees the port without a goodbye, because the real worker follows.</summary>
    public async ValueTask DisposeAsync()
    {
        _endpoint.IsClosing = true;
        await _host.DisposeAsync();
        _silent.Dispose();
    }
}
