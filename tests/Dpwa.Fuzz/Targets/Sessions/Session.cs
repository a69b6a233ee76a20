using Dpwa.Fuzz.Targets.Frames;
using Dpwa.Hosting;
using Dpwa.Simulation.Machines;
using Dpwa.Tensors;
using static Dpwa.Fuzz.FuzzTarget;

namespace Dpwa.Fuzz.Targets.Sessions;

/// <summary>A worker in the simulator that trains while its only peer sends whatever the input contains.</summary>
internal sealed class Session
{
    /// <summary>The names of the worker and of its peer.</summary>
    public const string Name = "w1", Peer = "w2";

    /// <summary>Longer than any back-off.</summary>
    private static readonly TimeSpan Rest = TimeSpan.FromMinutes(1);

    private readonly SessionSettings _settings;
    private readonly VirtualCluster _cluster;
    private readonly VirtualWorker _worker;
    private readonly HostilePeer _peer;

    public Session(SessionSettings settings, ReadOnlyMemory<byte> input)
    {
        (_settings, _peer) = (settings, new(settings, input));
        _cluster = new VirtualCluster(settings.Options, FrameBytes.Layout, seed: 1) { Faults = _ => new() { Window = settings.Window } };
        _worker = _cluster[0];

        // Only the machine of the second worker is needed. The input speaks in its place.
        _cluster[1].Worker.Close();
        _cluster[1].Host.Accept = duplex => _peer.TalkAsync(duplex, begins: false);
    }

    /// <summary>Whether the worker has exchanged.</summary>
    public bool HasExchanged =>
        _worker.Worker.Ledgers.ContainedSteps > _worker.Worker.Ledgers.Step
        || _worker.Worker.Endpoint.Peers.Statuses(_cluster.Now).Any(peer => peer.Exchanges > 0);

    /// <summary>Trains for some steps. Throws if the worker breaks a promise.</summary>
    public void Run()
    {
        TimeSpan wait = _worker.Worker.Endpoint.Deadline;
        if (_settings.Has(SessionSettings.HasEnds))
            Await(done => _cluster.Bootstrap(0, wait, _ => done()), 4 * wait);
        for (int step = 0; step < 3; step++)
        {
            if (_settings.Has(SessionSettings.Asks) && _peer.HasMore)
                _cluster[1].Host.Run(AskAsync);
            Step();
            _cluster.Run(_settings.Options.Timeout);
        }

        if (_settings.Has(SessionSettings.HasEnds))
            Await(done => _cluster.FinalMerge(0, wait, _ => done()), 10 * wait);
        GoesOn();
        End();
    }

    private void Step()
    {
        _cluster.UpdateSend(0, loss: 1);
        Await(done => _cluster.UpdateWait(0, loss: 1, _ => done()), _worker.Worker.Endpoint.Deadline);
    }

    /// <summary>Whatever has happened, the worker continues to ask.</summary>
    private void GoesOn()
    {
        _cluster.Run(Rest);
        int before = _peer.Calls;

        Step();
        Step();

        // A one-way method dials in the background, so its last back-off may have only just begun.
        _cluster.Run(Rest);
        Require(_peer.Calls > before, "the worker does not ask any more");
    }

    private void End()
    {
        _worker.Worker.Close();
        _cluster.Run(Rest);
        WorkerParts worker = _worker.Worker;
        Require(_worker.Host.Connections == 0, "a connection is still open");

        // A one-way method holds the lease of its anchor until it is disposed.
        if (worker.Model!.Parts.Replica.Newest is { IsAnchor: true })
            worker.Model.Method.Dispose();
        Require(worker.Model.Parts.Replica.Newest is not { IsLeased: true }, "a snapshot is still leased");
        Require(double.IsFinite(worker.Ledgers.Version.Clock) && worker.Ledgers.Version.Clock >= 0, "the clock is not a finite number ≥ 0");
        for (int i = 0; i < FrameBytes.Layout.Tensors.Length; i++)
            Require(FiniteCopy.IsFinite(_worker.Model.Segment(i), FrameBytes.Layout.Tensors[i].Type), "the model is not finite");
        foreach (PeerStatus status in worker.Endpoint.Peers.Statuses(_cluster.Now))
        {
            if (status.LastError is { } error)
                ForPeople.Check(error);
        }
    }

    private async ValueTask AskAsync() =>
        await _peer.TalkAsync(await _cluster[1].Host.ConnectAsync(_settings.Options.Workers[0]).ConfigureAwait(false), begins: true)
            .ConfigureAwait(false);

    /// <summary>Lets time pass until something has ended, which must not take longer than the worker promises.</summary>
    private void Await(Action<Action> begin, TimeSpan most)
    {
        bool isOver = false;
        TimeSpan end = _cluster.Now + most + TimeSpan.FromMilliseconds(1);
        begin(() => isOver = true);
        while (!isOver && _cluster.Events.Next <= end)
            _cluster.RunNext();
        Require(isOver, $"the trainer waits for more than {most}");
    }
}
