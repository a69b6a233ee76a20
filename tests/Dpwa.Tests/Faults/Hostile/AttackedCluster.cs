using Dpwa.Simulation.Machines;
using Dpwa.Tests.Support;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Faults.Hostile;

/// <summary>
/// The workers w1, w2 and w3 in virtual time, and w4, a member that follows a script. Their models start at 1, and the steps of w1 and w3
/// pull them apart. So they stay together only while they average.
/// </summary>
internal sealed class AttackedCluster : IDisposable
{
    public const string Liar = "w4";

    private const int Honest = 3;
    private const float Drift = 0.001f;
    private static readonly TimeSpan Step = TimeSpan.FromMilliseconds(100);

    private readonly VirtualMesh _mesh;
    private readonly bool[] _isInStep = new bool[Honest];
    private bool _isOver;

    /// <param name="options">The options of the workers; null for AD-PSGD.</param>
    /// <param name="length">The number of values in a model.</param>
    /// <param name="window">The bytes that a connection buffers; null for any number.</param>
    public AttackedCluster(DpwaOptions? options = null, int length = Answers.Length, int? window = null)
    {
        (_mesh, Layout) = (new(Honest + 1, options ?? GossipMethods.Options("ad-psgd")), ParameterLayout.Flat(length));
        Cluster.Faults = window is { } bytes ? _ => new() { Window = bytes } : null;
        Models = [.. Enumerable.Range(0, Honest).Select(_ => Enumerable.Repeat(1f, length).ToArray())];
        for (int i = 0; i < Honest; i++)
            _mesh.Connect(i, options: _mesh.Options with { LoggerFactory = Logs });

        // Only the machine of this worker is needed. The script answers in its place.
        _mesh.Connect(Honest, options: _mesh.Options with { Workers = [Addresses[Honest]], Discovery = null });
        Serve(RefuseAsync);
    }

    public RecordingLogs Logs { get; } = new();

    public ParameterLayout Layout { get; }

    public IReadOnlyList<WorkerAddress> Addresses => _mesh.Options.Workers;

    public float[][] Models { get; }

    public DpwaConnection[] Workers => _mesh.Workers[..Honest];

    private VirtualCluster Cluster => _mesh.Cluster;

    /// <summary>Lets all workers train, or some. Returns the fewest exchanges per step that a worker has had with honest peers.</summary>
    public double Train(int steps, int[]? only = null)
    {
        long[] before = [.. Workers.Select(Exchanges)];
        for (int step = 0; step < steps; step++)
        {
            foreach (int i in only ?? [0, 1, 2])
            {
                if (_isInStep[i])
                    Workers[i].UpdateWait(Models[i], 1);
                Workers[i].UpdateSend(Models[i], 1);
                _isInStep[i] = true;
                foreach (ref float value in Models[i].AsSpan())
                    value += (i - 1) * Drift;
                Cluster.Run(Step / Honest);
            }
        }

        return Workers.Select((worker, i) => Exchanges(worker) - before[i]).Min() / (double)steps;

        static long Exchanges(DpwaConnection worker) => worker.Peers.Where(peer => peer.Name != Liar).Sum(peer => peer.Exchanges);
    }

    /// <summary>Checks that the workers exchange often, and that their models are no further apart than after a few steps alone.</summary>
    public void KeepsAveraging(int steps = 100)
    {
        // A pull counts for one side only.
        Assert.InRange(Train(steps), _mesh.Options.Method == "dpwa" ? 0.2 : 0.5, 3);
        Assert.InRange(Math.Abs(Models[2].Average() - Models[0].Average()), 0, 20 * Drift);
    }

    /// <summary>Returns a valid request of the liar, or of a worker that it poses as.</summary>
    public WireMessage Request(MessageType type, string sender = Liar) => Frames.Request(type, sender, fingerprint: Layout.Fingerprint);

    /// <summary>Runs a script on each connection that a worker opens to the liar, once all have trained for some steps.</summary>
    public void Serve(Func<ScriptedConnection, Task> script, int afterSteps = 0)
    {
        if (afterSteps > 0)
            Train(afterSteps);
        Cluster.Host(Honest)!.Accept = duplex => new ScriptedConnection(duplex, Cluster).RunAsync(script);
    }

    /// <summary>Lets the liar connect to a worker and run a script, so many times in a row.</summary>
    public void Attack(int worker, Func<ScriptedConnection, Task> script, int times = 1) => Cluster.After(TimeSpan.Zero, () =>
    {
        VirtualHost host = Cluster.Host(Honest)!;
        host.Run(async () =>
        {
            for (int i = 0; i < times && !_isOver; i++)
                await new ScriptedConnection(await host.ConnectAsync(_mesh.Options.Workers[worker]), Cluster).RunAsync(script);
        });
    });

    /// <summary>Repeats a request until it is accepted, and returns the answer. It wins against those of the worker.</summary>
    public static async Task<WireMessage> Ask(ScriptedConnection peer, WireMessage request, byte[]? ledger = null)
    {
        while (true)
        {
            peer.Send(Frames.With(ledger, request));
            WireMessage answer = await peer.Header();
            while (answer.Type.IsRequest())
                answer = await peer.Header();
            if (answer.BodyLength > 0)
                await peer.Receive((int)answer.BodyLength + Envelope.ChecksumSize);
            if (answer.Type != MessageType.Refusal)
                return answer;
            await peer.Pause(Step / 10);
        }
    }

    /// <summary>Exchanges the models and the receipts of a swap that was accepted.</summary>
    public static async Task Swap(ScriptedConnection peer, float value)
    {
        peer.Send(Answers.Model([.. Enumerable.Repeat(value, Answers.Length)]));
        peer.Send(await peer.ReceiveModel());
        await peer.Receive(Envelope.ChecksumSize);
    }

    public void Dispose()
    {
        // A worker that shuts down runs the simulation, and an attack must not outlive its victim.
        _isOver = true;
        Cluster.Run(Step);
        _mesh.Dispose();
    }

    /// <summary>Refuses one request as busy. The next one needs a new connection, and so meets the script of that time.</summary>
    private static async Task RefuseAsync(ScriptedConnection peer) =>
        peer.Send(Frames.Of(Frames.Reply(await peer.Header(), MessageType.Refusal, Liar) with { Reason = RefusalReason.Busy }));
}
