using Dpwa.Algorithms;
using Dpwa.Model;
using Dpwa.Policies;
using Dpwa.Protocol;
using Dpwa.Rpc;
using Dpwa.Simulation;
using Dpwa.Simulation.Network;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Conversations;

/// <summary>
/// A random cluster with random faults: of any method and model, on connections that break, change a bit or fall silent at any
/// byte, with workers that hang, die and come back. Each exchange is compared with the equation of its method, and the models at the
/// end with the sum of all changes.
/// </summary>
internal sealed class RandomCluster
{
    // The ids of log messages.
    private const int PeerFailed = 10, OneSidedSwap = 15;

    private readonly VirtualCluster _cluster;
    private readonly DpwaOptions _options;
    private readonly ParameterLayout _layout;
    private readonly Random _plan;
    private readonly bool _hasFaults;

    /// <summary>The worker to which nobody can connect, or −1.</summary>
    private readonly int _hidden;

    /// <summary>The model that each worker must have.</summary>
    private readonly double[][] _expected;
    private readonly int[] _exchanges;

    /// <summary>The workers that have taken over the state of a peer. It replaces their model, with what they have learned since.</summary>
    private readonly HashSet<int> _replaced = [];

    /// <summary>All that has been published, by incarnation and number.</summary>
    private readonly Dictionary<(ulong Incarnation, ulong Sequence), double[]> _published = [];

    /// <summary>What has been published with each loss, which is different in each step.</summary>
    private readonly Dictionary<double, double[]> _byLoss = [];
    private readonly HashSet<(ulong, double)> _pulled = [];
    private readonly HashSet<(ulong, ulong, ulong, ulong)> _halves = [];

    /// <summary>The sum of the push-sum weights, less what has died with its worker.</summary>
    private double _weight = 1;
    private bool _hasLostWeight;
    private double _loss;
    private bool _isOver;

    public RandomCluster(int seed, bool hasFaults)
    {
        (_plan, _hasFaults) = (new Random(seed), hasFaults);
        int workers = _plan.Next(2, 9);
        string method = _plan.Next(5) switch { 0 => "dpwa", 1 => "gosgd", _ => "ad-psgd" };
        _layout = DrawLayout();
        _options = GossipMethods.Options(method) with
        {
            Nodes = [.. Enumerable.Range(0, workers).Select(i => new DpwaNode($"w{i}", "virtual", 45_000 + i))],
            Timeout = TimeSpan.FromSeconds(1),
            LoggerFactory = new RecordingLogs(),
            Bootstrap = hasFaults && method == "ad-psgd" && _plan.Next(4) > 0 ? BootstrapSource.Peer : BootstrapSource.None,
            Codec = PayloadCodec.Float32,
            ExchangeEvery = _plan.Next(4) == 0 ? _plan.Next(2, 4) : 1,
            ConstantValue = 0.1 + 0.8 * _plan.NextDouble(),
        };
        (_expected, _exchanges) = (new double[workers][], new int[workers]);
        int window = _plan.Next(3) == 0 ? _plan.Next(8, 300) : int.MaxValue;
        var latency = TimeSpan.FromMilliseconds(_plan.Next(2) == 0 || window < int.MaxValue ? 0.2 : 15);
        var calm = new ConnectionFault { Window = window, Hesitates = _plan.Next(2) == 0 };
        int bytes = (int)(20 * (_layout.PayloadLength + 300));
        _cluster = new VirtualCluster(
            _options, _layout, seed, new VirtualNetworkSettings { Latency = Distribution.LogNormal(latency.TotalSeconds, 0.5) })
        {
            Faults = random => !hasFaults || _isOver ? calm : calm with
            {
                CutAt = random.Next(4) == 0 ? random.Next(bytes) + 1 : long.MaxValue,
                DamagedAt = random.Next(6) == 0 ? random.Next(bytes) : long.MaxValue,
                SilentFrom = random.Next(8) == 0 ? random.Next(bytes) : long.MaxValue,
            },
        };
        _hidden = _plan.Next(3) == 0 ? _plan.Next(workers) : -1;
        _cluster.IsBehindFirewall = worker => worker == _hidden;
        for (int i = 0; i < workers; i++)
        {
            // No model is half as large again as another one: peers would be right to refuse that.
            EqualElements.Write(_cluster.Model(i), [.. _layout.Tensors.Select(_ => (double)_plan.Next(100, 140))]);
            Begin(i);
        }
    }

    public int Exchanges => _exchanges.Sum();

    /// <summary>The number of swaps that only one side has applied.</summary>
    public int OneSided => _halves.Count;

    public ulong Trace => _cluster.TraceHash;

    public override string ToString() =>
        $"{_cluster.Count} workers, {_options.Method}, every {_options.ExchangeEvery}, {_layout.Tensors.Length} tensors";

    public void Run()
    {
        int workers = _cluster.Count, hanging = _hasFaults && _plan.Next(3) == 0 ? _plan.Next(workers) : -1;
        int deaths = _hasFaults && _plan.Next(3) == 0 ? _plan.Next(1, 5) : 0;
        for (int i = 0; i < deaths; i++)
            _cluster.After(TimeSpan.FromSeconds(7 * _plan.NextDouble()), () => Kill(except: hanging));
        Run(seconds: 4);
        if (hanging >= 0)
            _cluster.Freeze(hanging, true);
        Run(seconds: 5);

        int[] before = [.. _exchanges];
        bool HasStopped(int id) => id != hanging && workers > (hanging < 0 ? 1 : 2) && _exchanges[id] == before[id];

        // With long delays and many faults, an exchange may take a while.
        for (int second = 9; second <= 60 && Enumerable.Range(0, workers).Any(HasStopped); second++)
            Run(seconds: 1);
        Assert.False(Enumerable.Range(0, workers).Any(HasStopped), $"a worker has stopped exchanging (w{hanging} hangs)");

        // No more steps: what is under way ends, and each model takes over its last changes.
        _isOver = true;
        Run(seconds: 10);
        if (hanging >= 0)
            _cluster.Freeze(hanging, false);
        Run(seconds: 10);
        for (int i = 0; i < workers; i++)
        {
            _cluster.Node(i).Steps.ApplyRemoteUpdates();
            Same(_expected[i], Model(i), "the model is not the sum of all changes");
        }

        if (_options.Exchange == ExchangeKind.PushSum)
            CheckWeights();
        if (!_hasFaults)
            Assert.Equal(0, OneSided);
        Merge();
        if (!_hasFaults)
            Assert.All(Logged(PeerFailed), line => Assert.Contains($"({FailureKind.Unreachable})", line, StringComparison.Ordinal));
    }

    private IReadOnlyList<string> Logged(int id) => ((RecordingLogs)_options.LoggerFactory).Of(id);

    private double[] Model(int worker) => EqualElements.Of(_cluster.Model(worker));

    private ParameterLayout DrawLayout()
    {
        TensorInfo Tensor(string name, ElementType type, TensorRole kind = TensorRole.Parameter) =>
            new(name, [_plan.Next(1, 80)], type, kind);

        // Only a model without 16-bit values is averaged while it arrives.
        return _plan.Next(3) == 0 ? ParameterLayout.Flat(_plan.Next(1, 80)) : new(
        [
            Tensor("weight", ElementType.Float32),
            Tensor("double", ElementType.Float64),
            Tensor("mean", ElementType.Float32, TensorRole.Statistic),
            Tensor("last", _plan.Next(2) == 0 ? ElementType.BFloat16 : ElementType.Float32),
        ]);
    }

    private void Run(int seconds)
    {
        for (int moment = 0; moment < 50 * seconds; moment++)
        {
            _cluster.Run(TimeSpan.FromMilliseconds(20));
            if (_options.Exchange == ExchangeKind.PushSum && !_isOver)
                CheckWeights();
        }
    }

    /// <summary>
    /// The weights add up to 1 when nothing is under way. The weight of a worker dies with it, and that of a gift whose receipt was lost
    /// is lost.
    /// </summary>
    private void CheckWeights()
    {
        double sum = Enumerable.Range(0, _cluster.Count).Select(_cluster.Node).Where(n => !n.Host.IsDown).Sum(n => n.Worker.Weight);
        Assert.True(sum <= _weight + 1e-9, $"the weights add up to {sum}, which is more than {_weight}");
        Assert.True(!_isOver || _hasLostWeight || Logged(OneSidedSwap).Count > 0 || sum >= 1 - 1e-9, $"the weights add up to {sum}");
    }

    private void Begin(int worker)
    {
        VirtualNode node = _cluster.Node(worker);
        node.Worker.Replica!.Committing = (plan, theirs, own, next) => Judge(() =>
        {
            if (plan.Action == ExchangeAction.Mix)
                JudgeGift(worker, theirs, own, next!);
            else if (plan.Action != ExchangeAction.Merge)
                JudgeSwap(worker, plan.Factor, theirs, own, next);
        });
        node.Worker.Replica!.Published = next => Judge(() => _published[(node.Worker.Incarnation, next.Sequence)] = EqualElements.Of(next));
        _expected[worker] = Model(worker);
        _replaced.Remove(worker);
        _cluster.After(TimeSpan.FromMilliseconds(_plan.Next(1, 100)), () => Train(worker, node));
    }

    private void Train(int worker, VirtualNode node)
    {
        if (_isOver || node.Host.IsDown)
            return;
        if (node.Host.IsFrozen)
        {
            Later();
            return;
        }

        _byLoss[++_loss] = Model(worker);
        _cluster.UpdateSend(worker, _loss);
        Learn(worker);
        double[] before = Model(worker);
        _cluster.UpdateWait(worker, _loss, result =>
        {
            if (_options.Exchange == ExchangeKind.Pull)
                Judge(() => JudgePull(worker, before, result));
            Later();
        });

        void Later() => _cluster.After(TimeSpan.FromMilliseconds(_plan.Next(20, 200)), () => Train(worker, node));
    }

    private void Learn(int worker)
    {
        double[] before = Model(worker);
        EqualElements.Write(_cluster.Model(worker), [.. before.Select(value => value + _plan.Next(-8, 9) / 8.0)]);
        if (!_replaced.Remove(worker))
            Changed(worker, before, Model(worker));
    }

    private void Changed(int worker, double[] from, double[] to)
    {
        for (int i = 0; i < from.Length; i++)
            _expected[worker][i] += to[i] - from[i];
    }

    /// <summary>Ends the process of a worker, and soon starts it again, with its model or with that of a peer.</summary>
    private void Kill(int except)
    {
        int worker = _plan.Next(_cluster.Count);
        VirtualNode node = _cluster.Node(worker);
        if (worker == except || node.Host.IsDown)
            return;
        _hasLostWeight = true;
        _weight -= node.Worker.Weight;
        _cluster.Kill(worker, silently: _plan.Next(2) == 0);
        _cluster.After(TimeSpan.FromSeconds(_plan.NextDouble()), () =>
        {
            _weight += 1.0 / _cluster.Count;
            _cluster.Restart(worker);
            if (_plan.Next(2) == 0)
                Join(worker);
            else
                Begin(worker);
        });
    }

    private void Join(int worker)
    {
        double[] own = Model(worker);
        _cluster.Bootstrap(worker, TimeSpan.FromSeconds(5), result =>
        {
            Judge(() => Assert.True(
                result.HasModel ? _published.Values.Any(Model(worker).SequenceEqual) : Model(worker).SequenceEqual(own),
                "a late joiner has a model of its own"));
            Begin(worker);
        });
    }

    /// <summary>Ends the run if something is wrong. A worker would take the exception for its own, and go on.</summary>
    private void Judge(Action judge)
    {
        try
        {
            judge();
        }
        catch (Exception e)
        {
            _cluster.Events.Fail(e);
        }
    }

    /// <summary>Both sides of a swap move their state by half of the difference, unless one takes over the other's.</summary>
    private void JudgeSwap(int worker, double factor, MessageHeader theirs, Snapshot own, Snapshot? next)
    {
        Worker self = _cluster.Node(worker).Worker;
        double[] newest = EqualElements.Of(self.Newest!), crossed = _published[(theirs.Incarnation, theirs.Sequence)];
        Assert.Equal(factor > 0, next is not null);
        if (factor == 1)
        {
            Assert.True(theirs.Version.Work > own.Version.Work, "a worker has taken over a model that is behind its own");
            Same(crossed, EqualElements.Of(next!), "a state that was taken over is not the peer's");
            _expected[worker] = [.. crossed];
            _replaced.Add(worker);
        }
        else if (factor > 0)
        {
            Same(Moved(newest, crossed, EqualElements.Of(own), 0.5), EqualElements.Of(next!), "a state has not moved half-way");
            Changed(worker, newest, EqualElements.Of(next!));
        }

        _exchanges[worker]++;
        if (!_halves.Remove((theirs.Incarnation, theirs.Sequence, self.Incarnation, own.Sequence)))
            _halves.Add((self.Incarnation, own.Sequence, theirs.Incarnation, theirs.Sequence));
    }

    /// <summary>
    /// A gift moves the state by its share of the weight. The giver may have published again since its offer, and then gives that.
    /// </summary>
    private void JudgeGift(int worker, MessageHeader theirs, Snapshot own, Snapshot next)
    {
        double factor = theirs.Weight / (_cluster.Node(worker).Worker.Weight + theirs.Weight);
        double[] before = EqualElements.Of(own), now = EqualElements.Of(next);
        bool isRight = false;
        for (ulong sequence = theirs.Sequence; _published.TryGetValue((theirs.Incarnation, sequence), out double[]? gift); sequence++)
            isRight |= AreSame(Moved(before, gift, before, factor), now);
        Assert.True(isRight, "a gift has not moved the state by its share of the weight");
        Changed(worker, before, now);
        _exchanges[worker]++;
    }

    /// <summary>The trainer averages with a peer's model: (1−a)·x + a·x̂. It does so only once with each.</summary>
    private void JudgePull(int worker, double[] before, UpdateResult result)
    {
        double[] now = Model(worker);
        if (result.Outcome == UpdateOutcome.Averaged)
        {
            double[] theirs = _byLoss[result.PeerLoss];
            double a = result.Factor;
            Assert.Equal(_options.ConstantValue, a);
            Same([.. before.Select((x, i) => (1 - a) * x + a * theirs[i])], now, "an average is another");
            Assert.True(_pulled.Add((_cluster.Node(worker).Worker.Incarnation, result.PeerLoss)), "a model was averaged twice");
            _exchanges[worker]++;
        }
        else
        {
            Same(before, now, "a model has changed without an exchange");
        }

        _expected[worker] = now;
    }

    /// <summary>After the last fault, all workers get the mean of all models.</summary>
    private void Merge()
    {
        double[] mean = [.. _layout.Tensors.Select((_, i) => Enumerable.Range(0, _cluster.Count).Average(worker => Model(worker)[i]))];

        // A worker that was restarted while its only peer hung has never exchanged. The model that is far ahead then counts alone.
        if (_cluster.Count == 2 && _options.Bootstrap == BootstrapSource.Peer)
        {
            Worker first = _cluster.Node(0).Worker, second = _cluster.Node(1).Worker;
            bool isOneNew = (first.Lineage.Origin == 0) != (second.Lineage.Origin == 0);
            if (isOneNew && Math.Abs(first.Clock.Version.Clock - second.Clock.Version.Clock) >= Takeover.FewSteps + _options.ExchangeEvery - 1)
                mean = Model(first.Clock.Version.Work > second.Clock.Version.Work ? 0 : 1);
        }

        var results = new MergeResult?[_cluster.Count];
        for (int i = 0; i < results.Length; i++)
        {
            int worker = i;
            _cluster.FinalMerge(i, TimeSpan.FromSeconds(20), result => results[worker] = result);
        }

        _cluster.Run(TimeSpan.FromSeconds(60));
        Assert.All(results, Assert.NotNull);

        Assert.All(results, result => Assert.Empty(result!.Missing));
        Assert.All(Enumerable.Range(0, results.Length), worker => Assert.Equal(Model(0), Model(worker)));
        Same(mean, Model(0), "the merged model is not the mean");
    }

    private static double[] Moved(double[] from, double[] theirs, double[] own, double factor) =>
        [.. from.Select((value, i) => value + factor * (theirs[i] - own[i]))];

    private void Same(double[] expected, double[] actual, string problem) => Assert.True(
        AreSame(expected, actual), $"{problem}: {string.Join(' ', actual)} instead of {string.Join(' ', expected)}");

    private bool AreSame(double[] expected, double[] actual) => expected.Zip(actual, _layout.Tensors).All(
        pair => Math.Abs(pair.First - pair.Second) <= 3 * EqualElements.Rounding(pair.Third, pair.First));
}
