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
    [InlineData("labels", "its data (sample/1 in 32 of 32 samples)")]
    [InlineData("dtype", "")]
    public void A_changed_experiment_differs_by_name(string change, string difference) =>
        Assert.Equal(difference, new ExperimentDifferences(Of(change), Of("")).Describe());

    [Theory]
    [InlineData("Today is 2 January. What is {0} squared?", false)]
    [InlineData("Today is 31 December. What is 1{0} squared?", true)]
    public void Texts_are_compared_without_what_they_all_have(string other, bool differs)
    {
        Assert.Equal(differs, new ExperimentDifferences(Of(other), Of("Today is 31 December. What is {0} squared?")).HasOtherData);

        static Fingerprint[] Of(string template)
        {
            Dictionary<string, SampleFields.Elements>[] samples =
                [.. Enumerable.Range(0, 32).Select(number => SampleFields.Of(new { Text = string.Format(null, template, number) }))];
            return [.. DataField.FingerprintsOf([.. SampleFields.Repeatable(samples, samples)])];
        }
    }

    private static Fingerprint[] Of(string change)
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
        return training.Adapter.Connection.Worker.Parts.Handover.Experiment.Published;
    }
}
