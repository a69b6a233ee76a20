using Dpwa.Monitoring;
using Microsoft.Extensions.Logging;

namespace Dpwa.Simulation.Comparisons;

/// <summary>Runs one method of a <see cref="MethodComparison"/>, and measures its curve.</summary>
internal sealed class CurveRecorder
{
    private readonly MethodComparison _comparison;
    private readonly SimulatedMethod _method;
    private readonly Func<SimulatedWorker, VirtualTrainer> _create;
    private readonly TrainingSimulation _simulation;
    private readonly int _workers;

    /// <summary>The ranks that have restarted and not trained yet. Their models may still have the initial weights.</summary>
    private readonly HashSet<int> _joining = [];

    /// <summary>The steps of all workers so far, and the losses of those since the last point.</summary>
    private (long Steps, int Losses, double Sum) _trained;

    public CurveRecorder(MethodComparison comparison, SimulatedMethod method, Func<SimulatedWorker, VirtualTrainer> create)
    {
        _comparison = comparison;
        _method = method;
        _create = create;
        _workers = method.IsAlone ? 1 : comparison.Workers;
        DpwaOptions common = comparison.Settings.Options ?? new();
        TrainingSettings settings = comparison.Settings with
        {
            Options =
                method.Configure(common with { LoggerFactory = new FirstWarnings(StandardError.Or(common), method.Name, () => Time) }),
            Speeds = method.IsAlone ? [] : comparison.Settings.Speeds,
        };
        _simulation = new(settings, [.. Enumerable.Range(0, _workers).Select(CreateTrainer)]);
    }

    /// <summary>The virtual time. Trainers can ask for it before the simulation exists.</summary>
    private TimeSpan Time => _simulation?.Time ?? TimeSpan.Zero;

    public LearningCurve Run(CancellationToken ct)
    {
        List<CurvePoint> points = [];
        var changes = new Queue<WorkerOutage.Change>(_method.IsAlone ? [] : WorkerOutage.ChangesOf(_comparison.Outages));
        for (int point = 0; point <= _comparison.Points; point++)
        {
            TimeSpan time = _comparison.Duration * ((double)point / _comparison.Points);
            while (changes.TryPeek(out WorkerOutage.Change next) && next.Time <= time && next.Time < _comparison.Duration)
                Apply(changes.Dequeue(), ct);
            _simulation.AdvanceTo(time, ct);
            points.Add(Measure(time, _simulation.Running.Except(_joining)));
        }

        IReadOnlyList<MergeResult> results = _simulation.FinalMerge(ct);
        IEnumerable<int> holders = _simulation.Running.Where((_, index) => results[index].HasFinalModel);
        return new(_method.Name, points, Measure(Time > _comparison.Duration ? Time : _comparison.Duration, holders));
    }

    private void Apply(WorkerOutage.Change change, CancellationToken ct)
    {
        _simulation.AdvanceTo(change.Time, ct);
        (int rank, _, TimeSpan? end) = change.Outage;
        switch (change)
        {
            case { Outage.IsPause: true, Starts: false }:
                _simulation.Pause(rank, end!.Value);
                break;
            case { Outage.IsPause: false, Starts: false }:
                _simulation.Kill(rank, change.Time);
                break;
            case { Outage.IsPause: false, Starts: true }:
                _joining.Add(rank);
                _simulation.Restart(rank, CreateTrainer(rank));
                break;
        }
    }

    private VirtualTrainer CreateTrainer(int rank)
    {
        VirtualTrainer trainer = _create(new(new(rank, _workers), () => Math.Min(1, Time / _comparison.Duration), () => _simulation));
        return new(trainer.Parameters, () => Count(rank, trainer.Step())) { Evaluate = trainer.Evaluate };
    }

    private double Count(int rank, double loss)
    {
        _joining.Remove(rank);
        _trained = (_trained.Steps + 1, _trained.Losses + 1, _trained.Sum + loss);
        return loss;
    }

    private CurvePoint Measure(TimeSpan time, IEnumerable<int> ranks)
    {
        VirtualTrainer[] trainers = [.. ranks.DefaultIfEmpty(_simulation.Running.First()).Select(_simulation.TrainerOf)];
        double loss = _trained.Sum / _trained.Losses;
        _trained = (_trained.Steps, 0, 0);
        double evaluation = trainers.Average(trainer => trainer.Evaluate?.Invoke() ?? double.NaN);
        double distance = Models.ConsensusDistance([.. trainers.Select(trainer => trainer.Parameters)]);
        return new(time, _trained.Steps, loss, evaluation, distance, _simulation.BytesSent);
    }

    /// <summary>Passes on the first warning of each kind, with the method and the virtual time. All workers would repeat it.</summary>
    private sealed class FirstWarnings(ILogger logger, string method, Func<TimeSpan> time) : SingleLogger
    {
        private readonly HashSet<int> _seen = [];

        public override bool IsEnabled(LogLevel logLevel) => logLevel >= LogLevel.Warning;

        public override void Log<TState>(
            LogLevel level, EventId id, TState state, Exception? error, Func<TState, Exception?, string> formatter)
        {
            if (!IsEnabled(level) || IsAboutAnOutage(state) || !_seen.Add(id.Id))
                return;
            string text = $"Simulating {method}, at {time().TotalSeconds:0.0} s: {formatter(state, error)}";
            logger.Log(level, id, text, error, static (text, _) => text);
        }

        /// <summary>The user has asked for the outages and the lost messages.</summary>
        private static bool IsAboutAnOutage<TState>(TState state) => state is IEnumerable<KeyValuePair<string, object?>> values
            && values.Any(value => value.Value is FailureKind kind && new Failure(kind, "").IsAway);
    }
}
