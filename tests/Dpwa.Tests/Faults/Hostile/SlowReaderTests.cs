using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Faults.Hostile;

public class SlowReaderTests
{
    /// <summary>
    /// Each of them holds the snapshot that it has asked for. Once, a few held all, and the worker could not write its next state.
    /// </summary>
    [Fact]
    public async Task Slow_readers_do_not_block_exchanges()
    {
        // More than the buffers of a connection hold.
        const int length = 4_000_000;
        float[] model = new float[length];
        DpwaOptions options = Mesh.Options with { Bootstrap = BootstrapSource.None, TimeProvider = new ManualTime() };
        await using var mesh = Mesh.Published(2, _ => model, options with { TrustedNetwork = true });
        DpwaConnection worker = mesh.Workers[0];
        List<RawClient> slow = [];
        for (int i = 0; i < 8; i++)
        {
            slow.Add(await RawClient.Connect(Pair.PortOf(worker.ListenEndPoint)));
            await slow[^1].Send(Frames.Request(MessageType.Fetch, "client", fingerprint: ParameterLayout.Flat(length).Fingerprint));
            await slow[^1].Exactly(Envelope.Size);

            // No client times out, so this would wait forever if they held all snapshots.
            model[0] += 1;
            await Exchanges.UntilAveragedAsync(worker, model);
        }

        slow.ForEach(client => client.Dispose());
    }
}
