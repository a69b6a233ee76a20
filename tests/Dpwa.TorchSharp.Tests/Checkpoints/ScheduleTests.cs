using Dpwa.Tests.Shared;
using TorchSharp.Modules;
using static TorchSharp.torch;
using static TorchSharp.torch.optim.lr_scheduler;

namespace Dpwa.TorchSharp.Tests.Checkpoints;

/// <summary>Tests the learning rate of followed schedulers after a load. Not in parallel, because loading seeds torch.</summary>
[Collection(nameof(RandomStateTests))]
public sealed class ScheduleTests : IDisposable
{
    private const int Steps = 100, Stop = 38;
    private const double Rate = 0.01;

    private readonly TemporaryFolder _directory = new();

    public static MatrixTheoryData<string, string> Programs =>
        new(["cosine", "linear", "lambda", "one cycle", "sequential", "chained"], ["create follow load"]);

    public void Dispose() => _directory.Dispose();

    [Theory]
    [InlineData("create follow load")]
    [InlineData("create follow load load")]
    public void A_resumed_cosine_schedule_is_not_decayed_twice(string order)
    {
        Train("cosine", "create follow", Stop);
        Assert.Equal(Rate * (1 + Math.Cos(Math.PI * Stop / Steps)) / 2, Train("cosine", order)[0], 1e-12);
    }

    [Theory]
    [MemberData(nameof(Programs))]
    public void A_resumed_run_has_the_rates_of_an_uninterrupted_one(string kind, string order)
    {
        List<double> whole = Train(kind, "create follow");
        Train(kind, "create follow", Stop);
        Assert.Equal(whole[Stop..], Train(kind, order));
    }

    [Fact]
    public void Rolling_back_does_not_change_the_schedule()
    {
        List<double> whole = Train("cosine", "create follow");
        Train("cosine", "create follow", Stop);
        Assert.Equal(whole, Train("cosine", "create follow", rollBackAt: 70));
    }

    [Theory]
    [InlineData("load")]
    [InlineData("load other")]
    public void An_optimizer_without_a_followed_scheduler_keeps_the_loaded_rate(string order)
    {
        double saved = Train("cosine", "create follow", Stop)[^1];
        Assert.All(Train("cosine", order), rate => Assert.Equal(saved, rate));
    }

    [Theory]
    [InlineData("create load follow")]
    [InlineData("load create follow")]
    public void Following_a_scheduler_after_a_load_is_rejected(string order)
    {
        Train("linear", "create follow", Stop);
        InvalidOperationException error = Assert.Throws<InvalidOperationException>(() => Train("linear", order));
        Assert.Contains("Call Follow before", error.Message, StringComparison.Ordinal);
    }

    private static LRScheduler Create(string kind, Adam optimizer) => kind switch
    {
        "cosine" => CosineAnnealingLR(optimizer, Steps),
        "linear" => LinearLR(optimizer, 0.1, 1, 50),
        "lambda" => LambdaLR(optimizer, step => 1 - (double)step / Steps),
        "one cycle" => OneCycleLR(optimizer, Rate, Steps, cycle_momentum: false),
        "sequential" => SequentialLR(optimizer, [LinearLR(optimizer, 0.1, 1, 50), CosineAnnealingLR(optimizer, 50)], [50]),
        _ => new impl.ChainedLR([ConstantLR(optimizer, 0.5, 50), ExponentialLR(optimizer, 0.99)]),
    };

    /// <summary>Makes the calls in <paramref name="order"/>, trains, saves a checkpoint and returns the rate of each step.</summary>
    private List<double> Train(string kind, string order, int stop = Steps, int rollBackAt = -1)
    {
        string file = _directory["checkpoint"];
        using Linear net = nn.Linear(1, 1);
        using Adam optimizer = optim.Adam(net.parameters(), Rate), other = optim.Adam(net.parameters(), Rate);
        using var dpwa = new DpwaTorchAdapter(net, "w1", new DpwaOptions { Workers = [new("w1", "127.0.0.1", 0)] });
        LRScheduler? scheduler = null;
        foreach (string call in order.Split(' '))
        {
            if (call == "create")
                scheduler = Create(kind, optimizer);
            else if (call == "load")
                TorchCheckpoint.Load(file, net, optimizer, dpwa);
            else
                dpwa.Follow(call == "other" ? Create(kind, other) : scheduler!, SchedulerInterval.Step);
        }

        var rates = new List<double>();
        foreach (long step in dpwa.Connection.Steps(Steps).TakeWhile(step => step < stop))
        {
            if (step == rollBackAt)
                TorchCheckpoint.Load(file, net, optimizer, dpwa);
            dpwa.UpdateSend(0);
            rates.Add(optimizer.ParamGroups.First().LearningRate);
            dpwa.UpdateWait(0);
        }

        TorchCheckpoint.Save(file, net, optimizer, dpwa);
        return rates;
    }
}
