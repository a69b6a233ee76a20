using Dpwa.Simulation.Machines;
using Dpwa.TorchSharp.Binding;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests.Binding;

/// <summary>A loop that keeps its <c>optimizer.step()</c> gets an error, and other changes to the weights do not.</summary>
public sealed class DoubleStepTests : IDisposable
{
    private const int Batches = 40;

    private readonly DisposeScope _scope = NewDisposeScope();
    private readonly Generator _random = new(1);
    private readonly Sequential _net = nn.Sequential(nn.Linear(8, 8), nn.Tanh(), nn.Linear(8, 1));
    private DpwaTraining<int> _training = null!;

    public DoubleStepTests() => ChangeWeights(weight => weight.copy_(Noise(weight.shape) / 3));

    public static MatrixTheoryData<string, string> Mistakes => new(Kinds, ["before", "after", "before zero_grad"]);

    public static MatrixTheoryData<string, string> Changes => new(Kinds, ["none", "clamp", "decay", "noise", "load", "lookahead"]);

    private static string[] Kinds => ["SGD", "momentum", "AdamW", "RMSProp"];

    [Theory]
    [MemberData(nameof(Mistakes))]
    public void A_loop_that_also_steps_its_optimizer_fails_within_its_first_steps(string kind, string place)
    {
        OptimizerHelper optimizer = Create(kind, _net.parameters());

        AssertRefused(() => Train([optimizer], () =>
        {
            if (place != "after")
                optimizer.step();
            if (place == "before zero_grad")
                optimizer.zero_grad();
            _training.Step();
            if (place == "after")
                optimizer.step();
        }));
    }

    [Fact]
    public void One_of_several_optimizers_that_steps_twice_is_enough()
    {
        OptimizerHelper first = Create("AdamW", _net.parameters().Take(2)), second = Create("SGD", _net.parameters().Skip(2));

        AssertRefused(() => Train([first, second], () =>
        {
            second.step();
            _training.Step();
        }));
    }

    [Theory]
    [MemberData(nameof(Changes))]
    public void Other_changes_to_the_weights_are_accepted(string kind, string change)
    {
        Dictionary<Tensor, Tensor> initial = new(ReferenceEqualityComparer.Instance);
        ChangeWeights(weight => initial[weight] = weight.clone());

        Train([Create(kind, _net.parameters())], () =>
        {
            _training.Step();
            ChangeWeights(weight => change switch
            {
                "clamp" => weight.clamp_(-0.05, 0.05),
                "decay" => weight.mul_(0.99),
                "noise" => weight.add_(Noise(weight.shape) / 100),
                "load" => weight.copy_(initial[weight]),
                "lookahead" => weight.add_(initial[weight]).div_(2),
                _ => weight,
            });
        });

        Assert.Equal(Batches, _training.StepsTaken);
    }

    [Fact]
    public void Optimizers_may_share_parameters_and_step_separately()
    {
        OptimizerHelper first = Create("SGD", _net.parameters()), second = Create("SGD", _net.parameters());

        Train([first, second], () =>
        {
            _training.Step(first);
            _training.Step(first);
            _training.Step();
        });

        Assert.Equal(Batches, _training.StepsTaken);
    }

    [Fact]
    public void A_warm_step_reads_no_weights()
    {
        var check = new DoubleStepCheck([Create("SGD", _net.parameters())]);
        TakeSteps();

        long before = GC.GetAllocatedBytesForCurrentThread();
        TakeSteps();

        Assert.Equal(before, GC.GetAllocatedBytesForCurrentThread());

        void TakeSteps()
        {
            for (int step = 0; step < Batches; step++)
            {
                check.BeforeOptimizer();
                check.AfterOptimizer();
                check.BeforeExchange(rateFactor: 1);
                check.AfterExchange();
            }
        }
    }

    public void Dispose()
    {
        _training?.Dispose();
        _scope.Dispose();
        _random.Dispose();
    }

    private static OptimizerHelper Create(string kind, IEnumerable<Parameter> parameters) => kind switch
    {
        "SGD" => optim.SGD(parameters, 0.02),
        "momentum" => optim.SGD(parameters, 0.02, momentum: 0.9),
        "AdamW" => optim.AdamW(parameters, 0.01),
        _ => optim.RMSProp(parameters, 0.001),
    };

    private void AssertRefused(Action train)
    {
        Assert.Contains("optimizer.step()", Assert.Throws<InvalidOperationException>(train).Message, StringComparison.Ordinal);
        Assert.InRange(_training.StepsTaken, 1, 8);
    }

    private Tensor Noise(params long[] shape) => randn(shape, generator: _random);

    private void ChangeWeights(Func<Tensor, Tensor> change)
    {
        using IDisposable noGradients = no_grad();
        foreach (Parameter weight in _net.parameters())
            change(weight);
    }

    private void Train(OptimizerHelper[] optimizers, Action step)
    {
        var cluster = new VirtualCluster(new() { Workers = [new("w1", "w1", 1)] }, seed: 1);
        int[] batches = [.. Enumerable.Range(0, Batches)];
        _training = DpwaTraining.Join([_net], optimizers, batches, 1, options: new() { Connect = set => cluster.Connect(0, set) });
        foreach (int _ in _training.Loader)
        {
            Tensor inputs = Noise(4, 8);
            _net.zero_grad();
            (_net.forward(inputs) - inputs.mean([1], keepdim: true)).square().mean().backward();
            step();
        }
    }
}
