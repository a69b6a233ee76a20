using System.Net;
using Dpwa.Simulation.Training;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests;

/// <summary>
/// Tests workers with different data, which average the optimizer's moments together with the parameters.
/// </summary>
public sealed class DifferentDataTests
{
    [Theory]
    [InlineData("SGD", "momentum_buffer of w")]
    [InlineData("Adam", "exp_avg of w", "exp_avg_sq of w")]
    [InlineData("AdamW", "exp_avg of w", "exp_avg_sq of w")]
    [InlineData("RMSProp", "square_avg of w", "momentum_buffer of w")]
    public void The_moments_that_the_optimizer_uses_take_part_from_before_its_first_step(string kind, params string[] moments)
    {
        using var net = new Bag(("w", new Parameter(ones(2))));
        using OptimizerHelper optimizer = kind switch
        {
            "SGD" => optim.SGD(net.parameters(), 0.1, momentum: 0.9),
            "Adam" => optim.Adam(net.parameters(), 0.1),
            "AdamW" => optim.AdamW(net.parameters(), 0.1),
            _ => optim.RMSProp(net.parameters(), 0.1, momentum: 0.9),
        };
        using var set = new ModuleParameterSet(net, new() { Optimizer = optimizer });
        Assert.Equal(["w", .. moments], set.Names());
        Assert.Equal(
            moments.Where(moment => moment.Contains("sq", StringComparison.Ordinal)),
            set.Layout.Tensors.Where(tensor => tensor.Role == TensorRole.SecondMoment).Select(tensor => tensor.Name));
        Step();
        Step();
        set.Load();

        // A larger momentum makes the next step larger.
        int momentum = set.IndexOf(moments.First(moment => !moment.Contains("sq", StringComparison.Ordinal)));
        float before = set.Floats(0)[0], push = set.Floats(momentum)[0];
        Assert.NotEqual(0, push);
        set.Floats(momentum).Fill(1000 * push);
        Step();
        Assert.True(Math.Abs(set.Floats(0)[0] - before) > 10, $"{before} became {set.Floats(0)[0]}");

        void Step()
        {
            optimizer.zero_grad();
            net.parameters().First().sum().backward();
            optimizer.step();
        }
    }

    [Fact]
    public void With_plain_sgd_and_for_frozen_or_excluded_parameters_nothing_more_is_averaged()
    {
        using var net = new Bag(("a", new Parameter(ones(2))), ("b", new Parameter(ones(2))), ("c", new Parameter(ones(2), false)));
        using SGD plain = optim.SGD(net.parameters(), 0.1), withMomentum = optim.SGD(net.parameters(), 0.1, momentum: 0.9);
        using var same = new ModuleParameterSet(net, new() { Optimizer = plain });
        Assert.Equal(["a", "b"], same.Names());
        using var some = new ModuleParameterSet(net, new() { Optimizer = withMomentum, Exclude = ["b"] });
        Assert.Equal(["a", "momentum_buffer of a"], some.Names());
    }

    [Fact]
    public void The_adapter_takes_the_optimizer_as_its_second_argument_which_may_be_null()
    {
        using var net = new Bag(("w", new Parameter(ones(2))));
        using SGD optimizer = optim.SGD(net.parameters(), 0.1, momentum: 0.9);
        using (var dpwa = new DpwaTorchAdapter(net, optimizer))
            Assert.Equal(["w", "momentum_buffer of w"], dpwa.Layout.Tensors.Select(tensor => tensor.Name));
        using (var dpwa = new DpwaTorchAdapter(net, null))
            Assert.Equal(["w"], dpwa.Layout.Tensors.Select(tensor => tensor.Name));
    }

    [Fact]
    public void After_a_gradient_of_nan_the_optimizer_goes_on_from_the_shared_state_like_the_model()
    {
        using var net = new Bag(("w", new Parameter(ones(2))));
        using SGD optimizer = optim.SGD(net.parameters(), 0.1, momentum: 0.9);
        using var dpwa = new DpwaTorchAdapter(net, optimizer);
        Assert.False(dpwa.Step(() => Train(1)).ModelWasReplaced);
        Assert.True(dpwa.Step(() => Train(double.NaN)).ModelWasReplaced);
        Assert.False(dpwa.Step(() => Train(1)).ModelWasReplaced);
        Assert.Equal(1 - 0.1 - 0.1 * 1.9, net.parameters().First()[0].item<float>(), 1e-6);

        double Train(double gradient)
        {
            optimizer.zero_grad();
            (net.parameters().First() * gradient).sum().backward();
            optimizer.step();
            return 0;
        }
    }

    [Fact(Timeout = 60_000)]
    public async Task A_large_momentum_does_not_look_like_other_weights()
    {
        using var log = new Lines();
        DpwaOptions options = GossipMethods.Options("ad-psgd") with
        {
            Nodes = [new("w1", "127.0.0.1", 0), new("w2", "127.0.0.1", 0)],
            LoggerFactory = log,
        };
        using Bag one = new(("w", new Parameter(ones(1000)))), two = new(("w", new Parameter(ones(1000))));
        using SGD ofOne = optim.SGD(one.parameters(), 1e-4, momentum: 0.9), ofTwo = optim.SGD(two.parameters(), 1e-4, momentum: 0.9);
        using var w1 = new DpwaTorchAdapter(one, "w1", options, new() { Optimizer = ofOne });
        using var w2 = new DpwaTorchAdapter(two, "w2", options, new() { Optimizer = ofTwo });
        w1.Connection.AddPeer(new("w2", "127.0.0.1", ((IPEndPoint)w2.Connection.ListenEndPoint).Port));
        w2.Connection.AddPeer(new("w1", "127.0.0.1", ((IPEndPoint)w1.Connection.ListenEndPoint).Port));
        while (w1.Step(() => Train(one, ofOne)).Outcome != UpdateOutcome.Averaged)
        {
            w2.Step(() => Train(two, ofTwo));
            await Task.Delay(1, TestContext.Current.CancellationToken);
        }

        Assert.Empty(log);

        static double Train(Bag net, SGD optimizer)
        {
            optimizer.zero_grad();
            (net.parameters().First() * randn(1000) * 2).sum().backward();
            optimizer.step();
            return 0;
        }
    }

    /// <summary>Four workers pull toward −3, −1, 1 and 3. The common optimum is 0.</summary>
    [Theory]
    [InlineData(1)]
    [InlineData(5)]
    public void With_averaged_moments_workers_stay_closer_together(double slowdown)
    {
        double together = Spread(Train(slowdown, averagesMoments: true)), apart = Spread(Train(slowdown, averagesMoments: false));
        Assert.True(together < apart / 2, $"{together} with averaged moments, {apart} without");

        static double Spread(double[] models) => models.Max() - models.Min();
    }

    private static double[] Train(double slowdown, bool averagesMoments)
    {
        Bag[] nets = [.. Enumerable.Range(0, 4).Select(_ => new Bag(("w", new Parameter(zeros(1)))))];
        VirtualTrainer[] trainers = [.. nets.Select((net, i) => Trainer(net, 2 * i - 3, averagesMoments))];
        var simulation = new TrainingSimulation(
            new() { Options = GossipMethods.Options("ad-psgd"), Stragglers = new(1, slowdown) }, trainers);

        // Averages over many points in time, because exchanges are random.
        double[] models = new double[4];
        simulation.Advance(200);
        for (int i = 0; i < 20; i++)
        {
            simulation.Advance(5);
            for (int worker = 0; worker < 4; worker++)
                models[worker] += nets[worker].parameters().First().item<float>() / 20;
        }

        return models;
    }

    private static VirtualTrainer Trainer(Bag net, float best, bool averagesMoments)
    {
        Parameter w = net.parameters().First();
        SGD optimizer = optim.SGD(net.parameters(), 0.01, momentum: 0.9);
        return new(new ModuleParameterSet(net, new() { Optimizer = averagesMoments ? optimizer : null }), () =>
        {
            using DisposeScope scope = NewDisposeScope();
            optimizer.zero_grad();
            Tensor loss = (w - best).square().sum() / 2;
            loss.backward();
            optimizer.step();
            return loss.item<float>();
        });
    }
}
