using Dpwa.Tests.Shared;
using Dpwa.TorchSharp.Tests.Support;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests.Docs;

/// <summary>Runs code of the documentation that could compile and yet be wrong.</summary>
public sealed class SnippetTests
{
    [Theory]
    [InlineData(0)]
    [InlineData(7)]
    [InlineData(10)]
    [InlineData(23)]
    public void A_scheduler_resumes_from_the_saved_step(int first)
    {
        using var directory = new TemporaryFolder();
        string file = directory["checkpoint"];
        using Linear net = nn.Linear(1, 1);
        using SGD optimizer = optim.SGD(net.parameters(), 1);
        optim.lr_scheduler.LRScheduler scheduler = optim.lr_scheduler.StepLR(optimizer, 10);
        var rates = new List<double>();
        for (int epoch = 0; epoch < 40; epoch++)
        {
            if (epoch == first)
                TorchCheckpoint.Save(file, net, optimizer);
            rates.Add(optimizer.ParamGroups.First().LearningRate);
            scheduler.step();
        }

        using SGD resumed = optim.SGD(net.parameters(), 1);
        scheduler = optim.lr_scheduler.StepLR(resumed, 10);
        for (int epoch = 0; epoch < first; epoch++)
            scheduler.step();
        TorchCheckpoint.Load(file, net, resumed);
        for (int epoch = first; epoch < 40; epoch++)
        {
            Assert.Equal(rates[epoch], resumed.ParamGroups.First().LearningRate, 1e-12);
            scheduler.step();
        }
    }

    [Fact]
    public void Tied_weights_are_updated_once_per_step()
    {
        using var net = new Tied();
        using optim.Optimizer optimizer = Snippets.TorchSharpTiedWeights(net);
        net.output.weight.sum().backward();
        optimizer.step();
        Assert.All(net.parameters(), parameter => Assert.Equal(0.9f, parameter[0, 0].item<float>(), 1e-6f));
    }

    private sealed class Tied : nn.Module<Tensor, Tensor>
    {
        public readonly Embedding tokens = nn.Embedding(3, 2).Filled(1);
        public readonly Linear output = nn.Linear(2, 3, hasBias: false);

        public Tied()
            : base(nameof(Tied))
        {
            output.weight = tokens.weight!;
            RegisterComponents();
        }

        public override Tensor forward(Tensor input) => output.forward(tokens.forward(input));
    }
}
