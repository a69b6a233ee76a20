using Dpwa.Tests.Support;

namespace Dpwa.Tests.Exchange;

/// <summary>Tests that each transport carries each method. The tests of behavior run in virtual time.</summary>
public class TransportTests
{
    /// <summary>More than a socket takes at once, and no multiple of a block.</summary>
    private const int Large = 300_001;

    public static MatrixTheoryData<TransportChoice, bool> Transports => new([TransportChoice.Tcp, TransportChoice.Auto], [false, true]);

    public static MatrixTheoryData<TransportChoice, bool, string> TransportsAndMethods =>
        new([TransportChoice.Tcp, TransportChoice.Auto], [false, true], GossipMethods.Names);

    [Theory]
    [MemberData(nameof(TransportsAndMethods))]
    public async Task The_whole_model_arrives_whatever_its_size(TransportChoice transport, bool encrypts, string method)
    {
        foreach (int length in (int[])[1, Large])
        {
            float[][] models = [Filled(length, 0), Filled(length, 6)];
            DpwaOptions options = Options(transport, encrypts, method) with { Policies = new() { Fragments = false } };
            await using var mesh = Mesh.Published(2, i => models[i], options);

            mesh.Step(0, models[0]);
            mesh.Workers[1].UpdateWait(models[1], 1);

            (float asker, float asked) = method switch { "dpwa" => (3, 6), "gosgd" => (0, 4), _ => (3, 3) };
            Assert.Equal(asker, models[0][0], 1e-6f);
            Assert.Equal(asked, models[1][0], 1e-6f);
            Assert.All(models, model => Assert.Equal(-1, model.AsSpan().IndexOfAnyExcept(model[0])));
            await Eventually.NothingIsLeased(mesh.Workers);
        }
    }

    [Theory]
    [MemberData(nameof(Transports))]
    public async Task Fragments_cover_the_whole_model(TransportChoice transport, bool encrypts)
    {
        float[][] models = [Filled(Large, 0), Filled(Large, 6)];
        DpwaOptions options = Options(transport, encrypts, "ad-psgd") with { Codec = PayloadCodec.Float32 };
        await using var mesh = Mesh.Published(2, i => models[i], options with { Bootstrap = BootstrapSource.None });
        while (models[0].AsSpan().ContainsAnyExcept(3))
        {
            TestContext.Current.CancellationToken.ThrowIfCancellationRequested();
            mesh.Step(0, models[0]);
            mesh.Workers[1].UpdateWait(models[1], 1);
        }

        Assert.Equal(-1, models[1].AsSpan().IndexOfAnyExcept(3));
    }

    [Theory]
    [MemberData(nameof(Transports))]
    public async Task A_goodbye_arrives_and_the_next_process_of_that_peer_takes_part(TransportChoice transport, bool encrypts)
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
        bool hasTls13 = OperatingSystem.IsLinux() || OperatingSystem.IsWindowsVersionAtLeast(10, 0, 20348);
        Assert.SkipWhen(encrypts && !hasTls13, ".NET has no TLS 1.3 on this system.");
        return Mesh.Options with
        {
            Method = method,
            FetchProbability = 1,
            Transport = transport,
            ClusterKey = encrypts ? Identities.Source : null,
            TimeProvider = new PatientTime(),
        };
    }

    private static float[] Filled(int length, float value) => [.. Enumerable.Repeat(value, length)];
}
