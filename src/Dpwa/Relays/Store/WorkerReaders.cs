using Dpwa.Transport.Rpc;

namespace Dpwa.Relays.Store;

/// <summary>The connections through which a relay reads its workers' models, for one description or one download.</summary>
internal sealed class WorkerReaders(RpcEndpoint relay, CircuitBroker broker) : IDisposable
{
    private readonly Dictionary<string, PullClient> _readers = [];

    public PullClient Of(Supplier worker)
    {
        if (!_readers.TryGetValue(worker.Name, out PullClient? reader))
        {
            reader = new PullClient(relay, worker.Name, worker.Timeout, () => broker.DialAsync(worker));
            _readers[worker.Name] = reader;
        }

        return reader;
    }

    /// <summary>Returns the readers of the connected workers whose models are still in a training.</summary>
    public IEnumerable<PullClient> InTraining(byte run) =>
        broker.Suppliers.Where(worker => worker.Offer is { IsMerged: false } offer && offer.Run == run).Select(Of);

    public void Dispose()
    {
        foreach (PullClient reader in _readers.Values)
            reader.Dispose();
    }
}
