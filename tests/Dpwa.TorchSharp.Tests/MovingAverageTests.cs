using Dpwa.Tests.Shared;
using Dpwa.TorchSharp.Tests.Support;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests;

public sealed class MovingAverageTests
{
    [Theory]
    [InlineData(1, 1)]
    [InlineData(4, 1)]
    [InlineData(4, 5)]
    public void The_average_forgets_as_much_as_in_one_process(int workers, int slowdown)
    {
        const double decay = 0.999, steps = JoinedRun.Epochs * JoinedRun.Samples / JoinedRun.Batch;
        using var run = new JoinedRun(workers) { Decay = decay };
        for (int rank = 0; rank < workers; rank++)
            run.Start(rank, rank == 1 ? slowdown : 1);

        run.Run();

        // The weights move from -1 to 1 in the first few per cent of the run.
        float first = Assert.Single(run.Averages.Select(average => average.parameters().First()[0, 0].item<float>()).Distinct());
        Assert.Equal(1 - 2 * Math.Pow(decay, steps), first, 0.08);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_saver_that_has_paused_catches_up_and_replaces_no_later_checkpoint(bool stops)
    {
        using var folder = new TemporaryFolder();
        using var run = new JoinedRun(2) { Decay = 0.995, Method = "sparse" };
        run.AfterEpoch = async training =>
        {
            bool pauses = training is { Rank: 0, Epoch: 1 };
            if (pauses)
                await run.Cluster.Events.Until(run.Cluster.Now + TimeSpan.FromSeconds(stops ? 65 : 100));
            TorchCheckpoint.Save(folder["checkpoint"], training);
            if (pauses)
                Assert.Single(run.Logs.Of("KeepsLaterCheckpoint"), line => line == run.Logs.Lines[^1]);
            if (pauses && stops)
                await run.OnItsOwnAsync(() => training.Stop());
        };
        run.Start(0);
        run.Start(1);

        run.Run();

        // It is about 0.3 at the pause.
        Assert.InRange(run.Averages[0].parameters().First()[0, 0].item<float>(), 0.95, 1);
    }

    [Fact]
    public void An_average_waits_for_its_own_optimizer_and_includes_layers_that_are_unfrozen_later()
    {
        using Linear critic = nn.Linear(1, 1), net = nn.Linear(1, 1).Filled(0), average = nn.Linear(1, 1);
        using SGD first = optim.SGD(critic.parameters(), 0), second = optim.SGD(net.parameters(), 0);
        net.bias!.requires_grad = false;
        using var training = DpwaTraining.Join<int>([critic, net], [first, second], [1, 2, 3, 4, 5, 6], epochs: 1, options: new()
        {
            MovingAverages = [new(net, average, 0.5)],
            Tensors = new() { FrozenParameters = FrozenParameters.Include },
        });

        foreach (int batch in training.Loader)
        {
            net.Filled(1);
            training.Step(batch % 3 == 0 ? second : first);
        }

        Assert.Equal(
            [("1.bias.ema", 0.75), ("1.weight.ema", 0.75)], training.Adapter.Averages.Select(t => (t.Name, t.Tensor.ToDouble())).Order());
    }

    [Fact]
    public void An_infinite_weight_has_an_infinite_average()
    {
        using Linear net = nn.Linear(1, 1).Filled(float.NegativeInfinity), average = nn.Linear(1, 1);

        new MovingAverage(net, average, decay: 0.5).Update(steps: 1);

        Assert.Equal(float.NegativeInfinity, average.weight.item<float>());
    }

    [Fact]
    public void Tied_weights_and_statistics_are_averaged_once_and_the_rest_is_copied()
    {
        using Sequential net = Create().Filled(0), average = Create();
        var ema = new MovingAverage(net, average, decay: 0.5);
        net.Filled(1).get_buffer("2.num_batches_tracked")!.fill_(7);

        ema.Update(steps: 2);

        Assert.All(average.Floating(), tensor => Assert.Equal(0.75, tensor.mean().ToDouble()));
        Assert.Equal(7, average.get_buffer("2.num_batches_tracked")!.ToInt64());

        static Sequential Create()
        {
            Embedding tokens = nn.Embedding(3, 2);
            return nn.Sequential(tokens, nn.Linear(tokens.weight!), nn.BatchNorm1d(3));
        }
    }

    [Fact]
    public void A_checkpoint_resumes_the_average_and_gives_it_to_a_plain_model()
    {
        using var folder = new TemporaryFolder();
        using Linear loaded = nn.Linear(1, 1);

        float whole = Train(resumes: false), resumed = Train(resumes: true);
        TorchCheckpoint.LoadWeights(folder["10"], loaded, movingAverage: true);

        Assert.Equal((-9 - 1f / 1024, whole, whole), (whole, resumed, loaded.bias!.item<float>()));

        float Train(bool resumes)
        {
            using Linear net = nn.Linear(1, 1).Filled(0), average = nn.Linear(1, 1);
            using SGD optimizer = optim.SGD(net.parameters(), 1);
            using var training =
                DpwaTraining.Join(net, optimizer, new int[10], 1, options: new() { MovingAverages = [new(net, average, 0.5)] });
            if (resumes)
                TorchCheckpoint.Load(folder["7"], training);
            net.bias!.sum().backward();
            foreach (int _ in training.Loader)
            {
                training.Step();
                TorchCheckpoint.Save(folder[$"{training.Every(1)}"], training);
            }

            return average.bias!.item<float>();
        }
    }

    [Fact]
    public void An_average_that_could_not_work_is_refused()
    {
        using Linear net = nn.Linear(1, 1), wide = nn.Linear(2, 1), coarse = nn.Linear(1, 1, dtype: ScalarType.BFloat16);

        Assert.All([net, wide, coarse], average => Assert.Throws<ArgumentException>(() => new MovingAverage(net, average, 0.9)));
    }
}
