using System.Collections.Concurrent;
using System.Runtime.InteropServices;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Transport;

/// <summary>Tests that each transport carries each method. The tests of behavior run in virtual time.</summary>
public class TransportTests
{
    /// <summary>More than a socket takes at once, and no multiple of a block.</summary>
    private const int Large = 300_001;

    public static MatrixTheoryData<TransportChoice, bool> Transports => new([TransportChoice.Tcp, TransportChoice.Auto], [false, true]);

    public static MatrixTheoryData<TransportChoice, bool, string> TransportsAndMethods =>
        new([TransportChoice.Tcp, TransportChoice.Auto], [false, true], ["ad-psgd", "dpwa"]);

    [Theory]
    [MemberData(nameof(TransportsAndMethods))]
    public async Task The_whole_model_arrives_whatever_its_size(TransportChoice transport, bool encrypts, string method)
    {
        foreach (int length in (int[])[1, Large])
        {
            float[][] models = [Filled(length, 0), Filled(length, 6)];
            await using var mesh = Mesh.Published(2, i => models[i], Options(transport, encrypts, method));

            mesh.Step(0, models[0]);
            mesh.Workers[1].UpdateWait(models[1], 1);

            Assert.Equal(3, models[0][0], 1e-6f);
            Assert.Equal(method == "dpwa" ? 6 : 3, models[1][0], 1e-6f);
            Assert.All(models, model => Assert.Equal(-1, model.AsSpan().IndexOfAnyExcept(model[0])));
            await Eventually.NothingIsLeased(mesh.Workers);
        }
    }

    /// <summary>The method ignores the budget, which depends on how promptly the system runs the threads.</summary>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_stream_carries_a_whole_model(bool encrypts)
    {
        float[][] models = [Filled(Large, 1), Filled(Large, 1)];
        var arrived = new ConcurrentDictionary<int, int>();
        DpwaOptions options = Options(TransportChoice.Tcp, encrypts, "auto") with { CustomMethod = () => new UntilArrived(arrived) };
        await using var mesh = Mesh.Published(2, i => models[i], options);

        await Eventually.Is(() => StepBoth(mesh, models) && arrived.Values.Sum() == Large, "every block has arrived");
    }

    /// <summary>The model is small, because little is sent if the system delays each receipt by a step, as Wine does on one CPU.</summary>
    [Theory]
    [InlineData("sparse", false)]
    [InlineData("sparse", true)]
    [InlineData("gosgd", false)]
    [InlineData("gosgd", true)]
    public async Task A_one_way_method_carries_a_change_of_every_weight(string method, bool encrypts)
    {
        float[][] models = [Filled(501, 1), Filled(501, 1)];
        DpwaOptions options = Options(TransportChoice.Tcp, encrypts, method);
        await using var mesh = Mesh.Published(2, i => models[i], options);
        float peak = 1;
        await Eventually.Is(() => Step(drift: 1e-4f) && models[1].Min() > 1 + 1e-5f, "every weight has moved by more than rounding");

        // A late message can pull the first worker back behind the second, so the bound is its largest value so far.
        Assert.InRange(models[1].Min(), 1, peak + 1e-5f);

        bool Step(float drift)
        {
            // Steps that outrun the receipts make the queues drop messages, and GoSGD loses its push-sum weight with them.
            if (mesh.Workers.Any(Inside.IsSending))
                return false;
            peak = Math.Max(peak, models[0].Max() + drift);
            foreach (ref float value in models[0].AsSpan())
                value += drift;
            return StepBoth(mesh, models);
        }
    }

    [Theory]
    [MemberData(nameof(Transports))]
    public async Task A_peer_announces_its_shutdown_and_rejoins_after_a_restart(TransportChoice transport, bool encrypts)
    {
        DpwaOptions options = Options(transport, encrypts, "ad-psgd");
        float[] model = [0];
        await using var mesh = Mesh.Published(1, _ => model, options);
        DpwaConnection worker = mesh.Workers[0];
        WorkerAddress self = new("w1", "127.0.0.1", Pair.PortOf(worker.ListenEndPoint)), peer = new("w2", "127.0.0.1", 0);
        foreach (float expected in (float[])[4, 6])
        {
            await using (var other = new DpwaConnection("w2", options with { Workers = [self, peer] }))
            {
                worker.AddPeer(peer with { Port = Pair.PortOf(other.ListenEndPoint) });
                other.UpdateSend([8], 1);
                Eventually.Idle(other, worker);
                Assert.Equal((UpdateOutcome.Averaged, expected), (worker.UpdateWait(model, 1).Outcome, model[0]));
            }

            await Eventually.Is(() => worker.Peers[0].State == PeerState.Left, "the goodbye is heard");
        }
    }

    /// <summary>Between workers of one Linux machine, <see cref="TransportChoice.Auto"/> is shared memory.</summary>
    private static DpwaOptions Options(TransportChoice transport, bool encrypts, string method)
    {
        bool isWine = OperatingSystem.IsWindows() && Environment.GetEnvironmentVariable("WINEPREFIX") is not null;
        Assert.SkipWhen(encrypts && isWine, "Wine has no elliptic curves.");
        return Mesh.Options with
        {
            Method = method,
            FetchProbability = 1,
            Transport = transport,
            ClusterKey = encrypts ? Identities.Source : null,
            TimeProvider = new NoTimeoutTimeProvider(),
        };
    }

    private static float[] Filled(int length, float value) => [.. Enumerable.Repeat(value, length)];

    private static bool StepBoth(Mesh mesh, float[][] models) => mesh.Workers.Zip(models).All(pair =>
    {
        pair.First.UpdateSend(pair.Second, 1);
        return !pair.First.UpdateWait(pair.Second, 1).ModelWasReplaced;
    });

    /// <summary>Sends each block until a peer has received it intact, and records its length then.</summary>
    private sealed class UntilArrived(ConcurrentDictionary<int, int> arrived) : OneWayMethod
    {
        public override void Visit(WeightBlock block, ReadOnlySpan<float> weights)
        {
            if (!arrived.ContainsKey(block.Index))
                block.SendToAll(MemoryMarshal.AsBytes(weights));
        }

        public override bool Receive(string peer, WeightBlock block, ReadOnlySpan<byte> message)
        {
            Assert.Equal(MemoryMarshal.AsBytes(block.Anchor), message);
            arrived[block.Index] = block.Length;
            return true;
        }
    }
}
