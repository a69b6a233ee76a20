using System.Net;
using Dpwa.Tests.Shared;
using Dpwa.TorchSharp.Tests.Support;
using Dpwa.Transport.Sockets;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests;

/// <summary>
/// Tests the results that users see of an exchange between two workers. Their models are full of 1 and of 4 at first.
/// </summary>
public sealed class AdapterTests : IDisposable
{
    private readonly Sequential _mine = Nets.Convolutional().Filled(1);
    private readonly Sequential _theirs = Nets.Convolutional().Filled(4);

    public void Dispose()
    {
        _mine.Dispose();
        _theirs.Dispose();
    }

    [Theory]
    [InlineData(ScalarType.Float32)]
    [InlineData(ScalarType.Float64)]
    [InlineData(ScalarType.Float16)]
    [InlineData(ScalarType.BFloat16)]
    public void Parameters_and_statistics_become_the_exact_mean(ScalarType type)
    {
        using var pair = new Pair(_mine.Filled(2).to(type), _theirs.Filled(3).to(type));

        UpdateResult result = pair.Average();

        Assert.Equal(("w2", 0.5, 0.5), (result.Peer, result.Factor, result.PeerLoss));
        Assert.Equal(1, pair.Mine.Connection.Clock);
        AssertAll(2.5f, _mine);
        AssertAll(2.5f, _theirs);
    }

    [Fact]
    public void Step_calls_UpdateSend_and_UpdateWait_around_the_batch()
    {
        using var pair = new Pair(_mine, _theirs);

        Assert.Equal(UpdateOutcome.Skipped, pair.Theirs.Step(() => 0.5).Outcome);
        double clockInBatch = 0;
        UpdateResult result = pair.Mine.Step(() =>
        {
            clockInBatch = pair.Mine.Connection.Clock;
            pair.LetExchangeEnd();
            AssertAll(1, _mine);
            return 0.25;
        });

        Assert.Equal((UpdateOutcome.Averaged, 0.5, 1.0), (result.Outcome, result.PeerLoss, clockInBatch));
        AssertAll(2.5f, _mine);

        // The loss of a step is sent with the next snapshot.
        pair.Theirs.Step(() => 0.125);
        Assert.Equal(0.125, pair.Average().PeerLoss);
    }

    [Fact]
    public void A_step_that_throws_defers_its_exchange_to_the_next_step()
    {
        using var pair = new Pair(_mine, _theirs);
        pair.Theirs.UpdateSend(1);

        Assert.Throws<InvalidDataException>(() => pair.Mine.Step(() => throw new InvalidDataException()));
        pair.LetExchangeEnd();

        AssertAll(1, _mine);
        Assert.Equal(UpdateOutcome.Averaged, pair.Mine.Step(() => 1).Outcome);
    }

    [Fact]
    public void Counters_and_excluded_tensors_are_not_averaged()
    {
        (BatchNorm2d? mine, BatchNorm2d? theirs) = ((BatchNorm2d)_mine[1], (BatchNorm2d)_theirs[1]);
        using (Tensor batch = ones(4, 4, 1, 1))
            mine.forward(batch).Dispose();
        _mine.Filled(1);
        using var pair = new Pair(_mine, _theirs, new DpwaTorchOptions { Exclude = ["fc.*"] });

        pair.Average();

        Assert.Equal((1, 0), (mine.num_batches_tracked!.item<long>(), theirs.num_batches_tracked!.item<long>()));
        Assert.Equal(2.5f, mine.running_mean![0].item<float>());
        foreach ((string name, Parameter parameter) in _mine.named_parameters())
            Assert.Equal(name.StartsWith("fc.", StringComparison.Ordinal) ? 1f : 2.5f, parameter.flatten()[0].item<float>());
    }

    [Fact]
    public void A_peer_with_another_model_is_rejected_by_the_first_tensor_that_differs_and_nothing_changes()
    {
        using Sequential theirs = nn.Sequential(
            ("conv", nn.Conv2d(3, 4, 3)), ("bn", nn.BatchNorm2d(4)), ("flat", nn.Flatten()), ("fc", nn.Linear(16, 10)));
        using var pair = new Pair(_mine, theirs);

        UpdateResult result = pair.Step();

        Assert.Equal(UpdateOutcome.Rejected, result.Outcome);
        Assert.Contains("fc.weight float32[2,16]", result.Reason, StringComparison.Ordinal);
        Assert.Contains("fc.weight float32[10,16]", result.Reason, StringComparison.Ordinal);
        AssertAll(1, _mine);
    }

    [Fact]
    public void If_only_one_worker_passes_its_optimizer_they_still_average()
    {
        using SGD optimizer = optim.SGD(_mine.parameters(), 0.1, momentum: 0.9);
        using var pair = new Pair(_mine, _theirs, new DpwaTorchOptions { Optimizer = optimizer }, theirOptions: new());

        Assert.Equal(UpdateOutcome.Averaged, pair.Step().Outcome);
    }

    [Fact]
    public void Models_with_different_memory_formats_are_averaged()
    {
        using Tensor values = arange(24, dtype: ScalarType.Float32).view(1, 2, 3, 4);
        using var mine = new Bag(("w", new Parameter(values.permute(0, 2, 3, 1).contiguous().permute(0, 3, 1, 2))));
        using var theirs = new Bag(("w", new Parameter(values + 2)));
        using var pair = new Pair(mine, theirs);

        pair.Average();

        Assert.True(mine.parameters().First().eq(values + 1).all().item<bool>());
    }

    [Fact]
    public void The_adapter_reads_an_original_configuration_and_rejects_an_unknown_name()
    {
        using var directory = new TemporaryFolder();
        string file = directory["dpwa.yaml"];
        int port = FreePorts.FindRange(IPAddress.Loopback, 1);
        File.WriteAllText(file, $"- nodes:\n  - {{name: w1, host: 127.0.0.1, port: {port}}}\n- interpolation: clock\n");
        Assert.Throws<DpwaConfigurationException>(() => new DpwaTorchAdapter(_mine, name: "nobody", configFile: file));
        using var dpwa = new DpwaTorchAdapter(_mine, name: "w1", configFile: file);
        Assert.Equal(UpdateOutcome.NoPeer, dpwa.Step(() => 1).Outcome);
        Assert.Empty(dpwa.Connection.Peers);
        Assert.Equal(8, dpwa.Connection.ParameterSet!.Layout.Tensors.Length);
    }

    private static void AssertAll(float expected, nn.Module net) =>
        Assert.All(net.Floating(), tensor => Assert.Equal([expected], tensor.to(ScalarType.Float32).data<float>().Distinct()));
}
