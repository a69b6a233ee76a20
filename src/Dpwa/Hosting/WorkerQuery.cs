using Dpwa.Membership;
using Dpwa.Peers;
using Dpwa.Ranks;
using Dpwa.Relays;
using Dpwa.Relays.Service;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;
using Microsoft.Extensions.Logging.Abstractions;

namespace Dpwa.Hosting;

/// <summary>Asks a worker for its status repeatedly, one request at a time.</summary>
internal interface IWorkerQuery : IDisposable
{
    /// <summary>
    /// Returns the status, without the exchanges of earlier answers, and if wanted with a sketch of the parameters, which the worker
    /// renews only from time to time.
    /// </summary>
    /// <exception cref="TransportException">No worker answers, or a different one does; the failure has the
    /// details.</exception>
    Task<WorkerStatus> AskAsync(bool withSketch, CancellationToken ct = default);
}

/// <summary>
/// A client that queries a worker on behalf of a tool, such as <c>dpwa status</c>. It keeps one connection, and reconnects
/// after a failure or cancellation.
/// </summary>
internal sealed class WorkerQuery : IWorkerQuery
{
    private readonly WorkerAddress _address;
    private readonly RpcEndpoint _endpoint;
    private readonly PeerRecord _worker;
    private ulong _incarnation;
    private ulong _lastExchange;

    /// <param name="host">Opens connections, with an identity if the cluster uses encryption.</param>
    /// <param name="identity">The name in that identity, or empty if there is none.</param>
    /// <param name="address">The worker.</param>
    /// <param name="options">The cluster.</param>
    public WorkerQuery(IHost host, string identity, WorkerAddress address, DpwaOptions options)
    {
        _address = address;
        _endpoint = new RpcEndpoint(
            new WorkerAddress(identity, Host: "", Port: 0), options, new([address]), new Random(), incarnation: 0, host,
            new(NullLogger.Instance));
        _worker = _endpoint.Peers.Record(NameHash.Of(address.Name))!;
    }

    /// <summary>This side of the connection. A caller may change its route before the first request.</summary>
    public RpcEndpoint Endpoint => _endpoint;

    /// <summary>The name of a peer whose status the worker should fetch; null for its own.</summary>
    public string? Subject { get; init; }

    /// <inheritdoc/>
    public async Task<WorkerStatus> AskAsync(bool withSketch, CancellationToken ct = default)
    {
        var request = new StatusRequest(_lastExchange, withSketch, Subject is null ? 0 : NameHash.Of(Subject));
        long maxBody = StatusRequest.MaxBytes(_endpoint.Options);
        byte[] body = await AskAsync(request, static (_, body) => body, maxBody, ct).ConfigureAwait(false);
        if (WorkerStatus.TryDecode(body) is not { } status)
            throw new TransportException(new Failure(FailureKind.Protocol, $"{_address} sent an invalid status"));

        // A restarted worker counts its exchanges from 1 again.
        if (status.Incarnation != _incarnation)
        {
            _incarnation = status.Incarnation;
            _lastExchange = 0;
        }

        if (status.Exchanges.Count > 0)
            _lastExchange = (ulong)Math.Max(0, status.Exchanges[^1].Number);
        return status;
    }

    /// <summary>Checks that the right worker answers, and returns the fingerprint of its model, or 0 if it has none yet.</summary>
    /// <exception cref="TransportException">No worker answers, or a different one does; the failure has the
    /// details.</exception>
    public async Task<ulong> GreetAsync(CancellationToken ct = default)
    {
        (ulong sender, Greeting greeting, SenderHeader header) = await AskAsync(
            Greeting.Request, static (link, _) => (link.Message.Sender, Greeting.Read(link), SenderHeader.Of(link)), maxBody: 0, ct)
            .ConfigureAwait(false);
        if (sender == _worker.Id)
            return header.Fingerprint;
        throw new TransportException(
            new(FailureKind.WrongWorker, $"a different worker is listening at the address of {_address}: {greeting.Name}"));
    }

    /// <summary>Sends a request for a rank to whoever listens at the address: a worker, a rank server or a relay.</summary>
    /// <exception cref="TransportException">No member of the run answers; the failure has the details.</exception>
    public async Task<RankAnswer> AskAsync(RankRequest request, CancellationToken ct = default)
    {
        (RankAnswer? answer, ulong sender) = await AskAsync(
            request with { Run = _endpoint.Options.Run },
            static (link, _) => (RankAnswer.TryRead(link.Message.Fields), link.Message.Sender),
            maxBody: 0, ct).ConfigureAwait(false);
        if (answer is null)
            throw new TransportException(new Failure(FailureKind.Protocol, $"{_address} sent an invalid answer"));
        return answer with { IsFromRelay = sender == Relay.Id };
    }

    /// <summary>Asks a relay for the list of its runs.</summary>
    /// <exception cref="TransportException">No relay answers; the failure has the details.</exception>
    public Task<Schema.RunList> ListRunsAsync(CancellationToken ct = default) => AskAsync(
        new RawMessage(MessageType.RunsRequest),
        static (call, body) => call.ReadBody(body, Schema.RunList.Parser, RelayCatalog.Checked),
        RelayCatalog.MaxBytes, ct);

    /// <summary>Asks whoever listens at the address for the machines of the run.</summary>
    /// <exception cref="TransportException">No member of the run answers; the failure has the details.</exception>
    public Task<RosterAnswer> AskAsync(RosterRequest request, CancellationToken ct = default) =>
        AskAsync(request, RosterAnswer.Read, RosterAnswer.MaxBytes, ct);

    /// <summary>Closes the connection. The next request opens a new one.</summary>
    public void Disconnect() => _endpoint.Connections.Drop(_worker.Id);

    /// <inheritdoc/>
    public void Dispose()
    {
        HangUp();
        Disconnect();
    }

    /// <summary>Aborts the current request without retrying it on another connection.</summary>
    private void HangUp()
    {
        _endpoint.IsClosing = true;
        _endpoint.Connections.AbortBusy();
    }

    private async Task<T> AskAsync<TRequest, T>(TRequest request, Func<ICall, byte[], T> read, long maxBody, CancellationToken ct)
        where TRequest : IMessage
    {
        _endpoint.IsClosing = false;
        using CancellationTokenRegistration hangUp = ct.Register(HangUp);
        Response<T> response = await _endpoint.GetAsync(_worker, request, read, maxBody).ConfigureAwait(false);
        await _endpoint.Host.YieldAsync().ConfigureAwait(false);
        if (response.IsSuccess)
            return response.Value!;
        Failure failure = response.Failure;
        if (_worker.HasSaidGoodbye && failure.IsAway)
            failure = new Failure(FailureKind.Leaving, $"{_address} has shut down");
        throw new TransportException(failure, response.Cause);
    }
}
