using Dpwa.Monitoring;
using Dpwa.Simulation;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;
using Dpwa.TorchSharp.Tests.Support;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests.Binding;

/// <summary>The optimizer's state is repaired after a NaN, but never sent, created, converted or moved.</summary>
public sealed class OptimizerTests : IDisposable
{
    private static readonly Dictionary<string, Func<IEnumerable<Parameter>, OptimizerHelper>> Made = new()
    {
        ["SGD"] = p => optim.SGD(p, 0.05, momentum: 0.9, dampening: 0.5),
        ["Adam"] = p => optim.Adam(p, 0.01),
        ["amsgrad"] = p => optim.AdamW(p, 0.01, amsgrad: true),
        ["Adamax"] = p => optim.Adamax(p, 0.01),
        ["NAdam"] = p => optim.NAdam(p, 0.01),
        ["RAdam"] = p => optim.RAdam(p, 0.01),
        ["Adagrad"] = p => optim.Adagrad(p, 0.01),
        ["Adadelta"] = p => optim.Adadelta(p),
        ["ASGD"] = p => optim.ASGD(p),
        ["Rprop"] = p => optim.Rprop(p, 0.01),
        ["RMSProp"] = p => optim.RMSProp(p, 0.01, momentum: 0.9),
    };

    private readonly Bag _net = new(("w", new Parameter(ones(2)))), _other = new(("w", new Parameter(ones(2))));

    public static TheoryData<string> Optimizers => [.. Made.Keys];

    public void Dispose()
    {
        _net.Dispose();
        _other.Dispose();
    }

    [Theory]
    [MemberData(nameof(Optimizers))]
    public void The_adapter_does_not_alter_training_and_restores_the_last_weights_after_a_NaN(string kind)
    {
        using OptimizerHelper optimizer = Made[kind](_net.parameters()), twin = Made[kind](_other.parameters());
        using var dpwa = new DpwaTorchAdapter(_net, optimizer);
        for (int step = 1; step <= 3; step++)
            dpwa.Step(() => Train(_net, optimizer, step) + Train(_other, twin, step));
        Assert.Equal(Value(_other), Value(_net));

        using (NewDisposeScope())
            dpwa.Step(() => Train(_net, optimizer, double.NaN));
        Assert.Equal(Value(_other), Value(_net));

        // The next step is that of a new optimizer. Rprop uses only signs, so the NaN has not reached its weights.
        if (kind == "Rprop")
            Train(_other, twin, double.NaN);
        using OptimizerHelper fresh = Made[kind](_other.parameters());
        dpwa.Step(() => Train(_net, optimizer, 2) + Train(_other, kind == "Rprop" ? twin : fresh, 2));
        Assert.Equal(Value(_other), Value(_net), 1e-6);
    }

    [Fact]
    public void A_checkpoint_of_the_connection_restores_the_weights()
    {
        using var directory = new TemporaryFolder();
        using SGD optimizer = optim.SGD(_net.parameters(), 0.1, momentum: 0.9);
        using var dpwa = new DpwaTorchAdapter(_net, optimizer);
        DpwaCheckpoint.Save(directory["w1"], dpwa.Connection);
        _net.Filled(7);
        DpwaCheckpoint.Load(directory["w1"], dpwa.Connection);
        Assert.Equal(1, Value(_net));
    }

    [Fact]
    public void A_late_worker_copies_the_weights_and_keeps_its_optimizer()
    {
        using Adam mine = optim.Adam(_net.parameters()), theirs = optim.Adam(_other.parameters());
        using var pair = new Pair(_net, _other, new() { Optimizer = mine }, new() { Optimizer = theirs });
        for (int step = 1; step <= 5; step++)
            pair.Theirs.Step(() => Train(_other, theirs, step));
        pair.StartLate();

        Assert.Equal(0, ((Adam.State)mine.state_dict().State[0]).step);
        Assert.Equal(Value(_other), Value(_net));
    }

    [Fact]
    public void The_optimizer_argument_of_the_adapter_is_optional()
    {
        using SGD optimizer = optim.SGD(_net.parameters(), 0.1, momentum: 0.9);
        using (var dpwa = new DpwaTorchAdapter(_net, optimizer))
            Assert.Equal(["w"], dpwa.Connection.ParameterSet!.Layout.Tensors.Select(tensor => tensor.Name));
        using (var dpwa = new DpwaTorchAdapter(_net))
            Assert.Equal(["w"], dpwa.Connection.ParameterSet!.Layout.Tensors.Select(tensor => tensor.Name));
    }

    [Fact]
    public void Workers_with_different_optimizers_average_their_models()
    {
        using OptimizerHelper mine = Made["Adam"](_net.parameters()), theirs = Made["SGD"](_other.parameters());
        using var pair = new Pair(_net, _other.Filled(3), new() { Optimizer = mine }, new() { Optimizer = theirs });
        pair.Step();
        Assert.Equal(2, Value(_net));
    }

    [Fact]
    public void Of_several_optimizers_only_the_one_with_a_nan_is_reset()
    {
        OptimizerHelper[] optimizers = [optim.Adam(_net.parameters()), optim.Adam(_other.parameters())];
        var both = new Bag();
        both.register_module("first", _net);
        both.register_module("second", _other);
        using var dpwa = new DpwaTorchAdapter(both, optimizers);
        dpwa.Step(() => Train(_net, optimizers[0], 1) + Train(_other, optimizers[1], double.NaN));
        Assert.Equal([1, 0], optimizers.Select(optimizer => ((Adam.State)optimizer.state_dict().State[0]).step));
    }

    [Fact]
    public void A_simulated_worker_continues_after_a_nan()
    {
        using SGD optimizer = optim.SGD(_net.parameters(), 0.1, momentum: 0.9);
        using ModuleParameterSet mine = new(_net, new() { Optimizer = optimizer }), theirs = new(_other);
        int steps = 0;
        VirtualTrainer[] trainers = [new(mine, () => Train(_net, optimizer, ++steps == 1 ? double.NaN : 1)), new(theirs, () => 0)];
        new TrainingSimulation(new() { Options = new() }, trainers).Advance(10);
        Assert.InRange(Value(_net), -10, 0.5);
    }

    [Fact]
    public void An_optimizer_whose_state_is_unknown_is_reported_once()
    {
        using var optimizer = new Lion(_net.parameters());
        Assert.Matches("Lion", Assert.Single(WarningsOf(_net, optimizer)).AssertIs(nameof(LogMessages.UnknownOptimizer))["Names"]);
    }

    [Theory]
    [InlineData("weight, bias", 0, 6, 2)]
    [InlineData("weight, bias", 0, 8)]
    [InlineData("bias", 1, 2)]
    [InlineData(null, 2, 2)]
    [InlineData(null, 1)]
    public void An_optimizer_that_trains_copies_is_reported_once(string? names, int originals, params int[] others)
    {
        using Linear net = nn.Linear(3, 2);
        Parameter[] trained = [.. net.parameters().Take(originals), .. others.Select(length => new Parameter(zeros(length)))];
        using Adam optimizer = optim.Adam(trained);
        LogEntry[] warnings = WarningsOf(net, optimizer);
        Assert.Equal(names is null ? 0 : 1, warnings.Length);
        Assert.All(warnings, line => line.AssertIs(nameof(LogMessages.OptimizerTrainsCopies), ("Names", names)));
    }

    private static LogEntry[] WarningsOf(nn.Module net, OptimizerHelper optimizer)
    {
        using var log = new RecordingLogs();
        using var set = new ModuleParameterSet(net, new() { Optimizer = optimizer }) { Log = log };
        set.Load();
        set.Load();
        return log.Warnings;
    }

    private static double Train(Bag net, OptimizerHelper optimizer, double gradient)
    {
        using DisposeScope scope = NewDisposeScope();
        optimizer.zero_grad();
        (net.parameters().First() * gradient).sum().backward();
        optimizer.step();
        return 0;
    }

    private static float Value(Bag net) => net.parameters().First()[0].item<float>();

    private sealed class Lion : OptimizerHelper
    {
        public Lion(IEnumerable<Parameter> parameters) =>
            _parameter_groups = [new ParamGroup { Parameters = parameters, Options = new() }];
    }
}
