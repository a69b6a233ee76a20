using Dpwa.Hosting;
using Dpwa.Membership;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Support;
using Dpwa.TorchSharp.Loading;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests;

public sealed class FingerprintTests
{
    [Theory]
    [InlineData("base", "its frozen weights (0.weight)")]
    [InlineData("rate", "its initial learning rate (0.2 instead of 0.1)")]
    [InlineData("decay", "its optimizer's weight_decay (0.5 instead of 0)")]
    [InlineData("dtype", "")]
    public void A_changed_experiment_differs_by_name(string change, string difference) =>
        Assert.Equal(difference, string.Concat(Of(change).Fingerprints.Zip(Of("").Fingerprints, (own, run) => own.DifferenceFrom(run))));

    [Theory]
    [InlineData("labels", true)]
    [InlineData("dtype", false)]
    public void Other_labels_are_other_data_but_another_dtype_is_not(string change, bool differs) =>
        Assert.Equal(differs, Of(change).Data.Contradicts(Of("").Data));

    [Fact]
    public void Texts_of_different_lengths_are_compared()
    {
        Assert.True(HashOf([1, 2]).Contradicts(HashOf([1, 2, 3])));

        static StableHash HashOf(long[] tokens) => SampleHashes.OfTwoReads(() => [SampleHashes.FieldsOf((tokens, 0))], mustVary: false);
    }

    private static (Fingerprint[] Fingerprints, StableHash Data) Of(string change)
    {
        using DisposeScope scope = NewDisposeScope();
        ScalarType type = change == "dtype" ? ScalarType.BFloat16 : ScalarType.Float32;
        Linear frozen = nn.Linear(16, 16, hasBias: false, dtype: type), head = nn.Linear(16, 1);
        frozen.weight.requires_grad = false;
        frozen.weight.copy_((arange(256) * (change == "base" ? 2 : 1)).sin().reshape(16, 16));
        AdamW optimizer = optim.AdamW(head.parameters(), change == "rate" ? 0.2 : 0.1, weight_decay: change == "decay" ? 0.5 : 0);
        using IterableDataLoader loader = utils.data.DataLoader(
            utils.data.TensorDataset(arange(1600).sin().reshape(100, 16).to(type), arange(100) + (change == "labels" ? 1 : 0)), 10);
        var cluster = new VirtualCluster(new() { Workers = [new("w1", "w1", 1), new("w2", "w2", 1)] }, seed: 1);
        using var training = DpwaTraining.Join(
            nn.Sequential(frozen, head), optimizer, loader, 1, options: new() { Connect = set => cluster.Connect(0, set) });
        Assert.Equal(0, training.Epoch);
        WorkerParts worker = training.Adapter.Connection.Worker.Parts;
        return (worker.Handover.Experiment.Published, worker.Sessions.Current.Data.Own.Content);
    }
}
