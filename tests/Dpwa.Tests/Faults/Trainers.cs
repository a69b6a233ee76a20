using Dpwa.Methods;
using Dpwa.Methods.AdPsgd;
using Dpwa.Methods.OneWay;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Faults.Checkers;

namespace Dpwa.Tests.Faults;

/// <summary>The training loops of a random cluster. They tell the judges what they do.</summary>
internal sealed class Trainers
{
    private readonly ClusterPlan _plan;
    private readonly Evidence _evidence;
    private readonly ExchangeChecker _exchanges;
    private readonly DecisionChecker _decisions;
    private readonly PullChecker _pulls;
    private readonly Process[] _processes;

    /// <summary>The steps of all processes of each worker.</summary>
    private readonly long[] _steps;

    /// <summary>The changes that each program makes to its model after its next step.</summary>
    private readonly Action?[] _changes;
    private double _loss;

    public Trainers(Evidence evidence, IReadOnlyList<RandomModel> models, DecisionChecker decisions)
    {
        (_plan, _evidence, Models, _decisions) = (evidence.Plan, evidence, models, decisions);
        (_exchanges, _pulls) = (new(evidence), new(evidence, decisions));
        (_processes, _steps, _changes) = (new Process[_plan.Workers], new long[_plan.Workers], new Action?[_plan.Workers]);
        for (int worker = 0; worker < _plan.Workers; worker++)
            Begin(worker);
    }

    public IReadOnlyList<RandomModel> Models { get; }

    /// <summary>Whether the loops have ended.</summary>
    public bool AreStopped { get; set; }

    private VirtualCluster Cluster => _evidence.Cluster;

    /// <summary>Starts the loop of a new process.</summary>
    public void Begin(int worker) => Begin(NewProcess(worker));

    /// <summary>Starts the loop of a new process that first copies the model of a peer.</summary>
    public void Join(int worker)
    {
        (Process process, double[] own) = (NewProcess(worker), _evidence.Model(worker));
        process.Parts.Replica.Published = copy => _evidence.Publish(process.Node, copy);
        Cluster.Bootstrap(worker, TimeSpan.FromSeconds(5), result =>
        {
            // A process that is killed after the last fragment has still logged its state transfer.
            if (result.HasModel)
                _decisions.Copied();
            if (process.Node.Host.IsDown)
                return;
            _decisions.Joined(worker, own, result);
            if (result.HasModel)
                process.OneWay?.Joined();
            Begin(process);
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
        _processes[worker].HasLoaded = true;
    });

    /// <summary>Lets the next step produce a NaN, if the worker runs a one-way method then.</summary>
    public void Spoil(int worker) => AfterNextStep(worker, () =>
    {
        if (_processes[worker].OneWay is not null)
            Models[worker].Spoil();
    });

    /// <summary>Lets each model take over its last changes, and take one more step if it is an outlier.</summary>
    public void Finish()
    {
        foreach ((int worker, Process process) in _processes.Index())
        {
            (process.Node.Worker.Model!.Method as AdPsgdMethod)?.ApplyRemoteUpdates();
            Assert.False(process.OneWay is null && process.Parts.Replica.HasRemoteUpdates, "a model does not get its last changes");
            process.Check();
            if (Models[worker].OutlierScale is not null)
                Models[worker].Step();
            process.Trained();
        }

        _exchanges.Finish();
    }

    /// <summary>Returns the model that a worker contributes to the final merge, which it has just begun.</summary>
    public double[] Contribution(int worker) => _processes[worker].OneWay?.Finished() ?? _processes[worker].Model!.Live;

    /// <summary>Checks that a worker's ledger has only steps that were taken, or all of them.</summary>
    public void CheckLedger(int worker, bool isComplete)
    {
        Ledger ledger = Cluster[worker].Worker.Ledgers.LiveLedger(new());
        for (int other = 0; other < _plan.Workers; other++)
        {
            if (ledger.Steps[other] > _steps[other] || (isComplete && ledger.Steps[other] < _steps[other]))
                Assert.Fail($"the ledger of w{worker} has {ledger.Steps[other]} steps of w{other}, which has taken {_steps[other]}");
        }
    }

    private Process NewProcess(int worker)
    {
        Process process = _processes[worker] = new(Cluster[worker]);
        _plan.Configure(process.Parts);
        if (process.Node.Worker.Model!.Method is OneWayHost host)
            (process.OneWay, process.Model) = (new(_evidence, process.Node, host), null);
        return process;
    }

    private void Begin(Process process)
    {
        VirtualWorker worker = process.Node;
        process.Model = process.OneWay is null ? new(_evidence, worker) : null;
        process.Model?.Begin();
        process.Parts.Replica.Committing = (plan, theirs, own, next) => _evidence.Judge(() =>
        {
            if (process.Model is { } model)
            {
                model.Committing(plan, theirs, own!, next);
                _decisions.Committing(worker, plan, theirs, own!);
                _exchanges.Committing(worker, plan, theirs, own!, next);
            }
            else if (plan.Action != ExchangeAction.AdoptFinal)
            {
                Assert.True(own is null, "a one-way method has committed a swap");
                _decisions.Downloaded();
            }
        });
        IMethod method = worker.Worker.Model!.Method;
        (method as AdPsgdMethod)?.Swaps.Decided = (theirs, own, outcome) => _evidence.Judge(() =>
        {
            _decisions.Decided(worker, theirs, own, outcome);
            _exchanges.Decided(worker, theirs, own, outcome);
        });
        process.Parts.Replica.Published = next => _evidence.Judge(() => process.Model?.Published(next));
        Cluster.After(_plan.Seconds(0.001, 0.1), () => Train(worker.Host.Index, process));
    }

    private void Train(int worker, Process process)
    {
        VirtualWorker node = process.Node;
        if (AreStopped || node.Host.IsDown)
            return;
        if (node.Host.IsFrozen)
        {
            Later();
            return;
        }

        bool pulls = _plan.Options.Method == "dpwa";
        process.Check();
        if (pulls)
            _pulls.Sending(++_loss, process.Model!.Live);
        Cluster.UpdateSend(worker, _loss);
        Models[worker].Step();
        _changes[worker]?.Invoke();
        (_changes[worker], _steps[worker]) = (null, _steps[worker] + 1);
        process.Trained();
        (OneWayChecker? oneWay, float work) = (process.OneWay, node.Worker.Ledgers.LiveLedger(new()).ContainedSteps);
        Cluster.UpdateWait(worker, _loss, result =>
        {
            if (node.Host.IsDown)
                return;
            if (pulls)
            {
                _pulls.Waited(node, process.Model!.Live, work, result);
                process.Trained();
            }

            oneWay?.Waited(result.ModelWasReplaced);
            CheckLedger(worker, isComplete: false);
            Later();
        });

        void Later() => Cluster.After(_plan.Paces[worker] * _plan.Seconds(0.02, 0.2), () => Train(worker, process));
    }

    /// <summary>A process, and the judge of its model: one for a pairwise method, or one for a one-way method.</summary>
    private sealed class Process(VirtualWorker worker)
    {
        public VirtualWorker Node => worker;

        public MethodParts Parts => worker.Worker.Model!.Parts;

        public ModelChecker? Model { get; set; }

        public OneWayChecker? OneWay { get; set; }

        /// <summary>Whether the program has loaded weights in this step.</summary>
        public bool HasLoaded { get; set; }

        public void Check()
        {
            Model?.Check();
            OneWay?.Check();
        }

        public void Trained()
        {
            if (HasLoaded)
                Model?.Loaded();
            Model?.Trained();
            OneWay?.Trained(HasLoaded);
            HasLoaded = false;
        }
    }
}
