using Dpwa.Monitoring;
using Dpwa.Simulation.Machines;
using Dpwa.Simulation.Network;
using Dpwa.Tests.Simulation;
using Dpwa.Tests.Support;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Faults;

/// <summary>Cuts, damages or silences one exchange of two workers at each of its bytes, in each direction.</summary>
public class PerByteFaultTests
{
    /// <summary>More than a header, a ledger, the model, its checksum and a receipt.</summary>
    private const int Bytes = WireMessage.ModelSize + 340;

    private static readonly ParameterLayout Layout = new(
        [new("weight", [16], ElementType.Float32, TensorRole.Parameter), new("mean", [5], ElementType.Float32, TensorRole.Statistic)]);

    public static MatrixTheoryData<string, string> Cases => new(["ad-psgd", "dpwa"], ["cut", "damage", "silence"]);

    [Theory]
    [Slow]
    [MemberData(nameof(Cases))]
    public void An_exchange_is_atomic_on_each_side_and_the_next_one_works(string method, string kind)
    {
        string[] before = new Scene(method).Models, whole = new Scene(method).Exchange();
        Assert.NotEqual(before, whole);
        int failures = 0, oneSided = 0;
        foreach ((int direction, int at) in from direction in Enumerable.Range(0, 2)
                                            from at in Enumerable.Range(1, Bytes)
                                            select (direction, at))
        {
            var scene = new Scene(method, direction, kind switch
            {
                "cut" => new() { CutAt = at },
                "damage" => new() { DamagedAt = at - 1 },
                _ => new() { SilentFrom = at - 1 },
            });
            string[] models = scene.Exchange();
            string where = $"byte {at} to worker {direction}";
            Assert.All(models, (model, i) => Assert.True(model == before[i] || model == whole[i], $"{where}: the model is torn"));
            if (models.SequenceEqual(whole))
                continue;

            failures++;
            Assert.True(at < Bytes, "the exchange is longer than this test thinks");
            if (!models.SequenceEqual(before))
            {
                oneSided++;
                Assert.True(scene.Logs.Of(nameof(LogMessages.OneSidedSwap)).Length > 0, $"{where}: a one-sided swap was not logged");
            }

            Assert.False(scene.Exchange().SequenceEqual(models), $"{where}: the next exchange has failed, too");
        }

        Assert.InRange(failures, 2 * Envelope.Size, 2 * Bytes);

        // Only the eight bytes of each receipt can leave one side alone.
        Assert.InRange(oneSided, 0, 2 * 8);
    }

    /// <summary>Two workers, of which the first asks. One direction of their first connection has a fault.</summary>
    private sealed class Scene
    {
        private readonly VirtualCluster _cluster;
        private readonly TimeSpan _duration;

        public Scene(string method, int direction = 0, ConnectionFault? fault = null)
        {
            DpwaOptions options = GossipMethods.Options(method).Workers(2) with { Rule = new FirstInitiatesRule(), LoggerFactory = Logs };
            _duration = fault?.SilentFrom < long.MaxValue ? 3 * options.Timeout : options.Timeout / 10;
            int ends = 0;
            _cluster = new(options, Layout, seed: 1)
            {
                Faults = _ => (ends++ == direction ? fault : null) ?? ConnectionFault.None,

                // Otherwise, the peer's heartbeats would open a second connection, on which the exchange is repeated.
                IsBehindFirewall = worker => worker == 0,
            };
            var random = new Random(1);
            foreach ((int worker, int tensor) in new[] { (0, 0), (0, 1), (1, 0), (1, 1) })
            {
                foreach (ref float value in _cluster.Model(worker).Values(tensor))
                    value = 1 + 0.002f * random.NextSingle();
            }
        }

        public RecordingLogs Logs { get; } = new();

        /// <summary>All bits of both models.</summary>
        public string[] Models => [Bits(_cluster.Model(0)), Bits(_cluster.Model(1))];

        /// <summary>Takes a step that outlasts the exchange and its back-off, and returns the models after it.</summary>
        public string[] Exchange()
        {
            _cluster.UpdateSend(0, loss: 1);
            _cluster.UpdateSend(1, loss: 1);
            _cluster.Run(_duration);
            _cluster.UpdateWait(0, loss: 1);
            _cluster.UpdateWait(1, loss: 1);
            return Models;
        }

        private static string Bits(VirtualModel model) => Convert.ToHexString([.. model.Segment(0), .. model.Segment(1)]);
    }

    private sealed class FirstInitiatesRule : GossipRule
    {
        public override string? ChoosePeer(PeerChoice peers) => peers.Self == 0 ? peers.Random() : null;
    }
}
