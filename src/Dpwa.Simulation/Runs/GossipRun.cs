using Dpwa.Simulation.Problems;

namespace Dpwa.Simulation.Runs;

/// <summary>One repetition of a gossip method. Each worker trains in virtual time at its own speed, without a barrier.</summary>
internal sealed class GossipRun
{
    private readonly SimulationSettings _settings;
    private readonly int _seed;
    private readonly IProblem _problem;
    private readonly VirtualCluster _cluster;
    private readonly double[] _losses;
    private readonly Ensemble _ensemble;
    private readonly List<RoundFigures> _rounds = [];

    /// <summary>The round in which each worker restarts; null while it is running.</summary>
    private readonly int?[] _downUntil;
    private long _steps;

    public GossipRun(SimulationSettings settings, int seed)
    {
        int nodes = settings.Options.Workers.Count;
        (_settings, _seed, _downUntil) = (settings, seed, new int?[nodes]);
        _problem = settings.Problem.Create(nodes, seed);
        _cluster = new VirtualCluster(
            settings.Options with { Seed = seed },
            ParameterLayout.Flat(_problem.Dimension),
            seed,
            settings.Network with { Round = settings.StepTime });
        _ensemble = new Ensemble(_problem);
        for (int node = 0; node < nodes; node++)
            _problem.Start(node, Model(node));
        _losses = _ensemble.Losses(Model, nodes);
    }

    public SimulationRun Run(CancellationToken ct)
    {
        Measure();
        for (int node = 0; node < _losses.Length; node++)
            Start(node);
        _cluster.Events.Watch(MeasureRoundsAsync());
        for (long events = 0; _rounds.Count <= _settings.Rounds && _cluster.RunNext(); events++)
        {
            if ((events & 0xFFF) == 0)
                ct.ThrowIfCancellationRequested();
        }

        return new(_cluster.TraceHash, _rounds);
    }

    private Span<float> Model(int node) => _cluster.Model(node).Values();

    private void Start(int node) => _cluster.Events.Watch(TrainAsync(node, _cluster.Node(node).Host));

    /// <summary>The training loop of a worker: publish, train, wait, repeat, until its process ends.</summary>
    private async ValueTask TrainAsync(int node, VirtualHost process)
    {
        TimeSpan stepTime = _settings.StepTimeOf(node);
        while (true)
        {
            await _cluster.Events.Until(_cluster.Now, EventPhase.Send);
            if (process.IsDown)
                return;
            if (_settings.StepsBeforeSend)
                Train(node);
            _cluster.UpdateSend(node, _losses[node]);

            await _cluster.Events.Until(_cluster.Now + stepTime, EventPhase.Wait);
            if (process.IsDown)
                return;
            if (!_settings.StepsBeforeSend)
                Train(node);
            await _cluster.UpdateWaitAsync(node, _losses[node]).ConfigureAwait(false);
            _steps++;
        }
    }

    /// <exception cref="SimulationDivergedException">The method needs the loss, which is no longer finite.</exception>
    private void Train(int node)
    {
        double loss = _losses[node] = _problem.Step(node, Model(node));
        if (!double.IsFinite(loss) && (_settings.Options.Interpolation == "loss" || _settings.Options.DivergenceThreshold > 0))
            throw new SimulationDivergedException(
                $"The loss of {_settings.Options.Workers[node].Name} became {loss} in round {_rounds.Count}, and the mixing factor depends "
                    + "on it. Try a smaller learning rate.");
    }

    private async ValueTask MeasureRoundsAsync()
    {
        while (true)
        {
            await _cluster.Events.Until(_settings.StepTime * _rounds.Count, EventPhase.Between);
            Measure();
            ApplyChurn(_rounds.Count - 1);
        }
    }

    private void Measure()
    {
        int[] up = [.. Enumerable.Range(0, _losses.Length).Where(node => _downUntil[node] is null)];
        long bytes = _settings.Network.WorkersPerHost > 1 ? _cluster.Network.BytesBetweenHosts : _cluster.BytesSent;
        var figures = new RoundFigures
        {
            Round = _rounds.Count,
            Time = _cluster.Now.TotalSeconds,
            BytesPerNode = (double)bytes / _losses.Length,
            Steps = _steps,
        };
        _rounds.Add(
            up.Length > 0 ? _ensemble.Look(Model, up, _losses, figures) : _rounds[^1] with { Round = figures.Round, Time = figures.Time });
    }

    private void ApplyChurn(int round)
    {
        if (_settings.Churn is not { } churn)
            return;
        for (int node = 0; node < _downUntil.Length; node++)
        {
            if (_downUntil[node] is null && NormalStream.Uniform(_seed, -4, round, node) < churn.Rate)
            {
                _cluster.Kill(node);
                _downUntil[node] = round + churn.DownRounds;
            }
            else if (_downUntil[node] <= round)
            {
                _cluster.Restart(node);
                _downUntil[node] = null;
                Start(node);
            }
        }
    }
}
