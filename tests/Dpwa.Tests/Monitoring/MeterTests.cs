using System.Collections.Concurrent;
using System.Diagnostics.Metrics;
using Dpwa.Tests.Support;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Monitoring;

/// <summary>
/// Tests the meter <c>Dpwa</c>. It counts for the whole process, so no other test may run at the same time.
/// </summary>
[Collection(NonParallelCollection.Name)]
public class MeterTests
{
    [Fact]
    public void Averaged_steps_are_counted_with_their_bytes()
    {
        int asked = 1;
        using var mesh = VirtualMesh.Published([[1], [1], [1], [1]], new() { Rule = new ChoosingRule(() => $"w{asked}") });
        using var counts = new Counts();
        float[] values = [1];
        for (asked = 2; asked <= 4; asked++)
            Assert.Equal(UpdateOutcome.Averaged, mesh.Step(0, values).Outcome);

        Assert.Equal(3, counts.Read("dpwa.exchanges", "averaged"));
        Assert.Equal(3 * ParameterLayout.Flat(1).PayloadLength, counts["dpwa.exchange.size"]);
        Assert.Equal(3 * ParameterLayout.Flat(1).PayloadLength, counts.Read("dpwa.network.io", "receive"));
        Assert.Equal((3, 1.5), (counts.Times("dpwa.exchange.duration"), counts["dpwa.exchange.factor"]));
        Assert.Equal((3, 3), (counts.Times("dpwa.update_wait.duration", "averaged"), counts.Times("dpwa.exchange.staleness")));
        Assert.All(new[] { "w2", "w3", "w4" }, peer => Assert.Equal(1, counts.Read("dpwa.peer.exchanges", peer)));
        Assert.Equal(0, counts["dpwa.publish.skipped", "readers"]);
    }

    [Fact]
    public void Steps_without_a_peer_and_without_a_fetch_are_counted()
    {
        using var mesh = VirtualMesh.Start(1);
        using var counts = new Counts();
        float[] values = [2];
        mesh.Workers[0].UpdateSend(values, 1);
        mesh.Workers[0].UpdateWait(values, 1);
        mesh.Workers[0].UpdateWait(values, 1);
        Assert.Equal(
            (1, 1, 0),
            (counts.Read("dpwa.exchanges", "no_peer"), counts.Read("dpwa.exchanges", "skipped"), counts.Times("dpwa.exchange.size")));
    }

    [Fact]
    public void A_rejected_answer_is_counted_and_its_bytes_are_not()
    {
        using var mesh = VirtualMesh.Published([[1], [1]]);
        mesh.Cluster.Faults = _ => new() { DamagedAt = Envelope.Size + 1 };
        using var counts = new Counts();
        Assert.Equal(UpdateOutcome.Rejected, mesh.Step(0, [1]).Outcome);
        Assert.Equal(
            (1, 0, 0),
            (counts.Read("dpwa.exchanges", "rejected"), counts.Read("dpwa.exchanges", "averaged"), counts.Times("dpwa.exchange.size")));
        Assert.Equal(1, counts.Read("dpwa.peer.failures", "w2"));
    }

    /// <summary>
    /// Each client requests the published snapshot and then stops reading, until no buffer is left to write to. With a pull, any
    /// number of them can read at once.
    /// </summary>
    [Fact]
    public void A_publish_for_which_readers_left_no_buffer_is_counted_as_skipped()
    {
        const int readers = 8;
        float[] values = new float[1000];
        using var mesh = new VirtualMesh(1 + readers, new() { Method = "dpwa", Rule = new InOrderRule() });
        DpwaConnection worker = mesh.Connect(0, options: mesh.Options with { FetchProbability = 0 });
        mesh.Cluster.Faults = _ => new() { Window = 1000 };
        worker.UpdateSend(values, 1);
        using var counts = new Counts();
        for (int reader = 1; counts["dpwa.publish.skipped", "readers"] == 0; reader++)
        {
            Assert.InRange(reader, 1, readers);
            mesh.Connect(reader).UpdateSend(values, 1);
            mesh.RunUntil(() => Inside.Leased(worker) == reader);
            mesh.Cluster.Freeze(reader, true);
            worker.UpdateSend(values, 1);
        }

        Assert.InRange(Inside.Leased(worker), 2, readers);
        mesh.RunUntil(() => !Inside.HoldsLeases(worker));
        worker.UpdateSend(values, 1);
        Assert.Equal(1, counts["dpwa.publish.skipped", "readers"]);
    }

    /// <summary>
    /// Sums the measurements since its creation. For observable instruments, it returns the current value.
    /// </summary>
    private sealed class Counts : IDisposable
    {
        private readonly ConcurrentDictionary<(string Instrument, string? Attribute), (int Times, double Sum)> _recorded = new();
        private readonly MeterListener _listener = new();

        public Counts()
        {
            _listener.InstrumentPublished = (instrument, listener) =>
            {
                if (instrument.Meter.Name == "Dpwa")
                    listener.EnableMeasurementEvents(instrument);
            };
            _listener.SetMeasurementEventCallback<long>((instrument, value, tags, _) => Record(instrument, value, tags));
            _listener.SetMeasurementEventCallback<double>((instrument, value, tags, _) => Record(instrument, value, tags));
            _listener.Start();
        }

        public double this[string instrument, string? attribute = null] => _recorded.GetValueOrDefault((instrument, attribute)).Sum;

        public int Times(string instrument, string? attribute = null) => _recorded.GetValueOrDefault((instrument, attribute)).Times;

        /// <summary>Returns the current value of an observable instrument, for the first worker.</summary>
        public double Read(string instrument, string attribute)
        {
            _recorded.TryRemove((instrument, attribute), out _);
            _listener.RecordObservableInstruments();
            return this[instrument, attribute];
        }

        public void Dispose() => _listener.Dispose();

        private void Record(Instrument instrument, double value, ReadOnlySpan<KeyValuePair<string, object?>> tags)
        {
            Assert.Equal("dpwa.worker", tags[0].Key);
            if ((string?)tags[0].Value == "w1")
                _recorded.AddOrUpdate((instrument.Name, tags.Length > 1 ? (string?)tags[1].Value : null), (1, value), (_, before) =>
                    (before.Times + 1, before.Sum + value));
        }
    }
}
