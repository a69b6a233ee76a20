using Dpwa.Protocol;
using Dpwa.Simulation;
using Dpwa.Tests.Simulation;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Hostile;

/// <summary>Tests three workers in the final merge against a fourth that speaks the protocol, in each place of the tree.</summary>
public sealed class HostileMergeTests : IDisposable
{
    private const int Workers = 4, Length = 64;

    private static readonly TimeSpan Wait = TimeSpan.FromSeconds(2);
    private static readonly string[] Names = ["w1", "w2", "w3", "w4"];
    private static readonly HashSet<ulong> All = [.. Names.Select(MessageHeader.IdOf)];

    private readonly RecordingLogs _logs = new();

    /// <summary>Each lie, with the seconds after which the others have their mean at the latest, and the log's event for it.</summary>
    private static readonly (string Lie, int Seconds, int Event)[] Lies =
    [
        ("is always busy", 3, 28),
        ("sends an invalid state", 3, 28),
        ("never joins the tree", 15, 51),
        ("never joins the tree, and reports progress", 20, 51),
        ("joins and never gets ready", 15, 51),
        ("is ready and refuses its mean", 15, 51),
        ("is ready and stalls in its mean", 15, 51),
        ("counts the others in its subtree", 15, 51),
        ("invents thousands of workers", 3, 28),
        ("is below an invented root", 15, 51),
        ("has all in its tree and fetches nothing", 15, 51),
        ("has a huge mean of all", 5, 28),
        ("has a mean of all that is 0", 5, 28),
    ];

    public static TheoryData<string, int> Cases => [.. Lies.SelectMany(lie => Enumerable.Range(0, Workers).Select(bad => (lie.Lie, bad)))];

    [Theory]
    [MemberData(nameof(Cases))]
    public void The_others_soon_have_their_own_mean_and_name_the_peer(string lie, int bad)
    {
        int[] honest = [.. Enumerable.Range(0, Workers).Where(worker => worker != bad)];
        VirtualCluster cluster = Trained(honest, bad, lie);
        float mean = honest.Average(worker =>
            BitConverter.ToSingle(cluster.Node(worker).Worker.Newest!.Slice(0, sizeof(float)).Span));
        var results = new MergeResult?[Workers];
        foreach (int worker in honest)
            cluster.FinalMerge(worker, Wait, result => results[worker] = result);

        (_, int seconds, int logged) = Lies.Single(known => known.Lie == lie);
        cluster.Run(TimeSpan.FromSeconds(seconds));

        Assert.All(honest, worker => Assert.Equal([Names[bad]], results[worker]?.Missing));
        Assert.Equal(mean, Assert.Single(honest.Select(worker => cluster.Model(worker).Values()[0]).Distinct()), 1e-5f);
        Assert.Single(honest, worker => results[worker]!.Saves);
        Assert.NotEmpty(_logs.Of(logged));
        Assert.All(_logs.Of(logged), line => Assert.Contains($"without {Names[bad]}", line, StringComparison.Ordinal));
    }

    [Fact]
    public void A_peer_that_announces_the_end_does_not_keep_the_first_worker_from_saving()
    {
        VirtualCluster cluster = Trained([0, 1, 2], bad: 3, "is ready and then ends the merge");
        var results = new MergeResult?[3];
        foreach (int worker in Enumerable.Range(0, 3))
            cluster.FinalMerge(worker, Wait, result => results[worker] = result);

        cluster.Run(TimeSpan.FromSeconds(15));

        Assert.Equal([true, false, false], results.Select(result => result!.SavePath("model.dat") is not null));
    }

    public void Dispose() => _logs.Dispose();

    /// <summary>The workers have a history, so that the outlier filter can judge.</summary>
    private VirtualCluster Trained(int[] honest, int bad, string lie)
    {
        var options = new DpwaOptions { Timeout = TimeSpan.FromMilliseconds(500), Codec = PayloadCodec.Float32, LoggerFactory = _logs };
        var cluster = new VirtualCluster(options.Nodes(Workers), ParameterLayout.Flat(Length), seed: 1);
        cluster.Node(bad).Host.Accept = duplex => new ScriptedConnection(duplex, cluster).RunAsync(peer => Lie(peer, bad, lie));
        var random = new Random(1);
        Array.ForEach(honest, worker => cluster.Model(worker).Values().Fill(1));
        for (int step = 0; step < 40; step++)
        {
            Array.ForEach(honest, worker => cluster.UpdateSend(worker, 1));
            cluster.Run(TimeSpan.FromMilliseconds(200));
            foreach (int worker in honest)
            {
                foreach (ref float value in cluster.Model(worker).Values())
                    value += (random.NextSingle() - 0.5f) / 100;
                cluster.UpdateWait(worker, 1);
            }
        }

        return cluster;
    }

    private static async Task Lie(ScriptedConnection peer, int bad, string lie)
    {
        (float value, bool hasServed) = (lie.Contains("huge") ? 3e38f : lie.Contains("ends the merge") ? 1 : 0, false);
        while (true)
        {
            MessageHeader request = await peer.Header();
            MessageHeader answer = Frames.Reply(request, request.Type + 1, Names[bad]) with { Version = request.Version };
            byte[] mean = Frames.Of(answer, Frames.Payload([.. Enumerable.Repeat(value, Length)]));
            hasServed |= request.Type == MessageType.Fetch;
            peer.Send((request.Type, StateOf(lie, bad, request.Sender, hasServed)) switch
            {
                (MessageType.MergeRequest, { } state) => Frames.Of(
                    answer with { Flags = (uint)state.Stage, AgeMicroseconds = lie.Contains("progress") ? 0 : ulong.MaxValue },
                    lie.Contains("invalid") ? state.Encode()[..^1] : state.Encode()),
                (MessageType.Fetch, _) when lie.Contains("mean of all") || lie.Contains("ends the merge") => mean,
                (MessageType.Fetch, _) when lie.Contains("stalls") => mean[..^10],
                _ => Frames.Of(answer with { Type = MessageType.Refusal, Reason = RefusalReason.Busy }),
            });
        }
    }

    /// <summary>Returns the state that the liar shows to a worker. It poses as the child of each one.</summary>
    private static MergeState? StateOf(string lie, int bad, ulong asker, bool hasServed)
    {
        MergeState alone = MergeState.Of(Names[bad]) with { Stage = MergeStage.Waiting };
        MergeState child = alone with
        {
            Root = Names.Single(name => MessageHeader.IdOf(name) == asker),
            Path = [asker, .. alone.Path],
            Members = All,
            IsComplete = true,
        };
        return lie switch
        {
            "is always busy" => null,
            "joins and never gets ready" => child,
            "counts the others in its subtree" => child with { Subtree = All },
            "invents thousands of workers" =>
                child with { Subtree = (HashSet<ulong>)[.. alone.Path, .. Enumerable.Sequence(1ul, 2600ul, 1ul)] },
            "is below an invented root" => alone with { Root = "a", Path = [MessageHeader.IdOf("a"), .. alone.Path], Members = All },
            "has all in its tree and fetches nothing" => alone with { Stage = MergeStage.Averaging, Members = All, Subtree = All },
            "is ready and then ends the merge" when hasServed => child with { Stage = MergeStage.Over, Mean = new(All, []) },
            _ when lie.StartsWith("is ready", StringComparison.Ordinal) => child with { Stage = MergeStage.Averaging },
            _ when lie.Contains("mean of all") => alone with { Stage = MergeStage.Merged, Mean = new(All, []) },
            _ => alone,
        };
    }
}
