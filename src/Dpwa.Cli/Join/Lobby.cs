using Dpwa.Membership;
using Dpwa.Network;
using Dpwa.Rpc;
using Dpwa.Runtime;
using Microsoft.Extensions.Logging;

namespace Dpwa.Cli.Join;

/// <summary>
/// Stands in for a machine's workers until all machines have joined: a worker without a model that assigns ranks and shares addresses.
/// Without it, a short run could end before the user has pasted the token, and nobody could join while a program loads its model.
/// </summary>
internal sealed class Lobby : IAsyncDisposable
{
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(50);

    /// <summary>The time that the other machines need to learn that the last one has joined.</summary>
    private static readonly TimeSpan TimeToSpread = TimeSpan.FromSeconds(1.5);

    private readonly LoggerFactory _silent = new();
    private readonly SocketHost _host;
    private readonly RpcEndpoint _endpoint;
    private readonly AddressGossip _addresses;
    private readonly IReadOnlyList<WorkerAddress> _own;

    /// <param name="options">The run's options.</param>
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

    /// <summary>Raised in <see cref="WaitAsync"/> for each worker that joins.</summary>
    public event Action? Arrived;

    /// <summary>The workers, with the addresses that are known.</summary>
    public IReadOnlyList<WorkerAddress> Workers => _endpoint.Peers.Workers;

    /// <summary>Waits until all workers have joined or training has started, and reports each worker that joins.</summary>
    /// <param name="longest">The time after which the training begins without the others.</param>
    /// <param name="inviter">The worker in the token, if this machine has joined with one. Then it must find some worker.</param>
    /// <param name="say">Receives the messages for the user.</param>
    /// <param name="ct">Ends the wait.</param>
    /// <exception cref="LaunchException">This machine has joined with a token, and no worker answers.</exception>
    public async Task WaitAsync(TimeSpan longest, WorkerAddress? inviter, Action<string> say, CancellationToken ct)
    {
        HashSet<string> present = [.. _own.Select(worker => worker.Name)];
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
                say($"The run starts with {present.Count} of {workers} workers. The others can still join later.");
                return;
            }

            if (!hasSaidWait && _endpoint.Now > TimeToSpread)
            {
                if (inviter is not null && _addresses.FailureToMeet is not null)
                    say($"{inviter.Address} is not responding yet. If the run has already ended, press Ctrl-C.");
                say($"Waiting up to {longest.TotalSeconds:0} s for the other workers to join. Pass --wait 0 to start immediately.");
                hasSaidWait = true;
            }

            await Task.Delay(Pause, CancellationToken.None);
            foreach (string name in _addresses.Announced.Where(present.Add).Where(_ => !_addresses.HasMetTraining))
            {
                Arrived?.Invoke();
                say($"{name} joined ({present.Count} of {workers} workers).");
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
