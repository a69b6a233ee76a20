using Dpwa.Simulation.Machines;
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
        int workers = settings.Options.Workers.Count;
        (_settings, _seed, _downUntil) = (settings, seed, new int?[workers]);
        _problem = settings.Problem.Create(workers, seed);
        _cluster = new VirtualCluster(
            settings.Options with { Seed = seed },
            ParameterLayout.Flat(_problem.Dimension),
            seed,
            settings.Network with { Round = settings.StepTime });
        _ensemble = new Ensemble(_problem);
        for (int worker = 0; worker < workers; worker++)
            _problem.Start(worker, Model(worker));
        _losses = _ensemble.Losses(Model, workers);
    }

    public SimulationRun Run(CancellationToken ct)
    {
        Measure();
        for (int worker = 0; worker < _losses.Length; worker++)
            Start(worker);
        _cluster.Events.Watch(MeasureRoundsAsync());
        for (long events = 0; _rounds.Count <= _settings.Rounds && _cluster.RunNext(); events++)
        {
            if ((events & 0xFFF) == 0)
                ct.ThrowIfCancellationRequested();
        }

        return new(_cluster.TraceHash, _rounds);
    }

    private Span<float> Model(int worker) => _cluster.Model(worker).Values();

    private void Start(int worker) => _cluster.Events.Watch(TrainAsync(worker, _cluster[worker].Host));

    /// <summary>The training loop of a worker: publish, train, wait, repeat, until its process ends.</summary>
    private async ValueTask TrainAsync(int worker, VirtualHost process)
    {
        TimeSpan stepTime = _settings.StepTimeOf(worker);
        while (true)
        {
            await _cluster.Events.Until(_cluster.Now, EventPhase.Send);
            if (process.IsDown)
                return;
            if (_settings.StepsBeforeSend)
                Train(worker);
            _cluster.UpdateSend(worker, _losses[worker]);

            await _cluster.Events.Until(_cluster.Now + stepTime, EventPhase.Wait);
            if (process.IsDown)
                return;
            if (!_settings.StepsBeforeSend)
                Train(worker);
            await _cluster.UpdateWaitAsync(worker, _losses[worker]).ConfigureAwait(false);
            _steps++;
        }
    }

    /// <exception cref="SimulationDivergedException">The method needs the loss, which is no longer finite.</exception>
    private void Train(int worker)
    {
        double loss = _losses[worker] = _problem.Step(worker, Model(worker));
        if (!double.IsFinite(loss) && (_settings.Options.Interpolation == "loss" || _settings.Options.DivergenceThreshold > 0))
            throw new SimulationDivergedException(
                $"The loss of {_settings.Options.Workers[worker].Name} became {loss} in round {_rounds.Count}, and the mixing factor "
                    + "depends on it. Try a smaller learning rate.");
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
        int[] up = [.. Enumerable.Range(0, _losses.Length).Where(worker => _downUntil[worker] is null)];
        long bytes = _settings.Network.WorkersPerHost > 1 ? _cluster.Network.BytesBetweenHosts : _cluster.BytesSent;
        var figures = new RoundFigures
        {
            Round = _rounds.Count,
            Time = _cluster.Now.TotalSeconds,
            BytesPerWorker = (double)bytes / _losses.Length,
            Steps = _steps,
        };
        _rounds.Add(
            up.Length > 0 ? _ensemble.Look(Model, up, _losses, figures) : _rounds[^1] with { Round = figures.Round, Time = figures.Time });
    }

    private void ApplyChurn(int round)
    {
        if (_settings.Churn is not { } churn)
            return;
        for (int worker = 0; worker < _downUntil.Length; worker++)
        {
            if (_downUntil[worker] is null && NormalStream.Uniform(_seed, -4, round, worker) < churn.Rate)
            {
                _cluster.Kill(worker);
                _downUntil[worker] = round + churn.DownRounds;
            }
            else if (_downUntil[worker] <= round)
            {
                _cluster.Restart(worker);
                _downUntil[worker] = null;
                Start(worker);
            }
        }
    }
}
