using Dpwa.Checkpoints;
using Dpwa.Tests.Shared;
using Dpwa.TorchSharp.Tests.Support;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests.Checkpoints;

/// <summary>Loads files that have only the exchanged tensors. A pulled one has its checksum in the metadata.</summary>
public sealed class WeightsTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    [Theory]
    [InlineData(false, false)]
    [InlineData(true, false)]
    [InlineData(true, true)]
    public void A_file_may_lack_frozen_and_tied_weights_and_counters(bool isPulled, bool takesAverage)
    {
        using Sequential net = Create().Filled(0);

        TorchCheckpoint.LoadWeights(Write(isPulled), net, takesAverage);

        Assert.All(
            net.state_dict().Where(one => one.Value.is_floating_point()),
            one => Assert.Equal(one.Key == "2.bias" ? 0 : takesAverage ? 2 : 1, one.Value.mean().ToDouble()));
    }

    [Fact]
    public void A_missing_trainable_parameter_is_refused_unless_the_load_is_not_strict()
    {
        using Sequential net = Create().Filled(0);
        net.get_parameter("2.bias")!.requires_grad = true;
        string file = Write(isPulled: true);

        Assert.Contains("lacks 2.bias", Assert.Throws<DpwaCheckpointException>(() => TorchCheckpoint.Load(file, net)).Message);
        Assert.Equal(0, net.parameters().First().mean().ToDouble());
        TorchCheckpoint.LoadWeights(file, net, strict: false);
        Assert.Equal(1, net.parameters().First().mean().ToDouble());
    }

    [Fact]
    public void A_parameter_set_loads_a_pulled_file()
    {
        using Sequential net = Create().Filled(0), average = Create();
        using var set = new ModuleParameterSet(net, options: null, stageAll: true, averages: [new(net, average, 0.9)]);

        DpwaCheckpoint.LoadWeights(Write(isPulled: true), set);

        Assert.Equal(1, net.parameters().First().mean().ToDouble());
    }

    [Fact]
    public void A_damaged_pulled_file_and_another_model_are_refused()
    {
        using Sequential net = Create(), other = Nets.Convolutional();
        string file = Write(isPulled: true);

        Assert.Throws<DpwaCheckpointException>(() => TorchCheckpoint.LoadWeights(file, other, strict: false));
        File.WriteAllBytes(file, [.. File.ReadAllBytes(file)[..^1], 0]);
        Assert.Contains("checksum", Assert.Throws<DpwaCheckpointException>(() => TorchCheckpoint.Load(file, net)).Message);
    }

    public void Dispose() => _folder.Dispose();

    private static Sequential Create()
    {
        Embedding tokens = nn.Embedding(3, 2);
        Sequential net = nn.Sequential(tokens, nn.Linear(tokens.weight!), nn.BatchNorm1d(3));
        net.get_parameter("2.bias")!.requires_grad = false;
        return net;
    }

    private string Write(bool isPulled)
    {
        using Sequential net = Create().Filled(2), average = Create();
        using var set = new ModuleParameterSet(net, options: null, averages: [new(net, average, 0.9)]);
        net.Filled(1);
        CheckpointFile.Write(_folder["model"], LiveTensor.Staged(set), [], hasDigest: !isPulled);
        return _folder["model"];
    }
}
