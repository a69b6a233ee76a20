using Dpwa.Gossip;
using Dpwa.Model;
using Dpwa.Simulation;
using Dpwa.Tests.Faults.Judges;

namespace Dpwa.Tests.Faults;

/// <summary>The training loops of a random cluster. They tell the judges what they do.</summary>
internal sealed class Trainers
{
    private readonly ClusterPlan _plan;
    private readonly Evidence _evidence;
    private readonly ExchangeJudge _exchanges;
    private readonly DecisionJudge _decisions;
    private readonly PullJudge _pulls;
    private readonly ModelJudge[] _judges;

    /// <summary>The changes that each program makes to its model after its next step.</summary>
    private readonly Action?[] _changes;
    private double _loss;

    public Trainers(Evidence evidence, IReadOnlyList<RandomModel> models, DecisionJudge decisions)
    {
        (_plan, _evidence, Models, _decisions) = (evidence.Plan, evidence, models, decisions);
        (_exchanges, _pulls) = (new(evidence), new(evidence, decisions));
        (_judges, _changes) = (new ModelJudge[_plan.Workers], new Action?[_plan.Workers]);
        for (int worker = 0; worker < _plan.Workers; worker++)
            Begin(worker);
    }

    public IReadOnlyList<RandomModel> Models { get; }

    /// <summary>Whether the loops have ended.</summary>
    public bool AreStopped { get; set; }

    private VirtualCluster Cluster => _evidence.Cluster;

    /// <summary>Starts the loop of a new process.</summary>
    public void Begin(int worker)
    {
        VirtualWorker node = Cluster[worker];
        _plan.Configure(node.Worker.Model!.Policies);
        ModelJudge model = _judges[worker] = new(_evidence, node);
        model.Begin();
        var outer = new OuterJudge(_evidence, node);
        node.Worker.Model!.Replica.Committing = (plan, theirs, before, next) => _evidence.Judge(() =>
        {
            Snapshot own = before!;
            model.Committing(plan, theirs, own, next);
            _decisions.Committing(node, plan, theirs, own);
            _exchanges.Committing(node, plan, theirs, own, next);
            outer.Committing(plan, own, next);
        });
        (node.Worker.Model!.Method as AdPsgd)?.Decided = (theirs, own, outcome) => _evidence.Judge(() =>
        {
            _decisions.Decided(node, theirs, own, outcome);
            _exchanges.Decided(node, theirs, own, outcome);
        });
        node.Worker.Model!.Replica.Published = next => _evidence.Judge(() =>
        {
            outer.Published(next);
            model.Published(next);
        });
        Cluster.After(_plan.Seconds(0.001, 0.1), () => Train(worker, node));
    }

    /// <summary>Starts the loop of a new process that first copies the model of a peer.</summary>
    public void Join(int worker)
    {
        double[] own = _evidence.Model(worker);
        VirtualHost host = Cluster[worker].Host;
        _plan.Configure(Cluster[worker].Worker.Model!.Policies);
        ulong incarnation = Cluster[worker].Worker.Endpoint.Incarnation;
        Cluster[worker].Worker.Model!.Replica.Published = copy =>
            _evidence.Published[(incarnation, copy.Sequence)] = _evidence.Values.Of(copy);
        Cluster.Bootstrap(worker, TimeSpan.FromSeconds(5), result =>
        {
            if (host.IsDown)
                return;
            _evidence.Judge(() => _decisions.Joined(worker, own, result));
            Begin(worker);
        });
    }

    /// <summary>Lets a program change its model after its next step.</summary>
    public void AfterNextStep(int worker, Action change) => _changes[worker] += change;

    /// <summary>Lets a program load weights after its next step: a multiple of the usual ones, or null for those that it has.</summary>
    public void Load(int worker, double? scale) => AfterNextStep(worker, () =>
    {
        if (scale is not null)
            Models[worker].Set(scale.Value);
        Cluster[worker].Steps.WeightsLoaded();
        _judges[worker].Loaded();
    });

    /// <summary>Lets each model take over its last changes, and take one more step if it is an outlier.</summary>
    public void Finish()
    {
        for (int worker = 0; worker < _plan.Workers; worker++)
        {
            Cluster[worker].Steps.ApplyRemoteUpdates();
            Assert.False(Cluster[worker].Worker.Model!.Replica.HasRemoteUpdates, "a model does not get its last changes");
            _judges[worker].Check();
            if (Models[worker].OutlierScale is not null)
                Models[worker].Step();
            _judges[worker].Trained();
        }

        _exchanges.Finish();
    }

    private void Train(int worker, VirtualWorker node)
    {
        if (AreStopped || node.Host.IsDown)
            return;
        if (node.Host.IsFrozen)
        {
            Later();
            return;
        }

        ModelJudge judge = _judges[worker];
        judge.Check();
        _pulls.Sending(++_loss, judge.Live);
        Cluster.UpdateSend(worker, _loss);
        Models[worker].Step();
        _changes[worker]?.Invoke();
        _changes[worker] = null;
        judge.Trained();
        float work = node.Worker.Clock.LiveLedger(new()).Work;
        Cluster.UpdateWait(worker, _loss, result =>
        {
            if (_plan.Options.Exchange == ExchangeKind.Pull && !node.Host.IsDown)
            {
                _evidence.Judge(() => _pulls.Waited(node, judge.Live, work, result));
                judge.Trained();
            }

            Later();
        });

        void Later() => Cluster.After(_plan.Paces[worker] * _plan.Seconds(0.02, 0.2), () => Train(worker, node));
    }
}
