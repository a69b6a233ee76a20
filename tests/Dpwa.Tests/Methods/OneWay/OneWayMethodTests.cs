using System.Runtime.InteropServices;

namespace Dpwa.Tests.Methods.OneWay;

/// <summary>The public base class, with methods that a user could write, and with GoSGD.</summary>
public class OneWayMethodTests
{
    [Fact]
    public void A_custom_method_gets_visits_and_messages_and_the_engine_ends_its_run()
    {
        using var run = new NoisyQuadratic(3) { Options = new() { CustomMethod = static () => new HalfwayAveraging() } };
        run.Train(100);

        Assert.All(run.Workers, worker => Assert.Equal(nameof(HalfwayAveraging), worker.Decisions.Method));
        Assert.InRange(run.Spread, 0, 0.02);
        Assert.InRange(run.WorstLoss, 0, NoisyQuadratic.LossAlone(100));
        Assert.All(run.Merge(), result => Assert.Equal(2, result.Merged));
        Assert.Equal(0, run.Spread);
    }

    [Fact]
    public void A_method_can_answer_each_sender()
    {
        using var run = new NoisyQuadratic(4)
        {
            Options = new() { CustomMethod = static () => new Answering(), Bootstrap = BootstrapSource.None },
        };
        foreach (NoisyQuadratic.Worker worker in run.Workers)
        {
            worker.Rate = 0;
            Array.Fill(worker.Weights, worker.Index * worker.Index);
        }

        run.Train(200);

        // Only if each answer reaches the worker that has asked do the changes add up to 0.
        Assert.All(run.Workers.SelectMany(worker => worker.Weights), weight => Assert.Equal(3.5, weight, 0.001));
    }

    [Fact]
    public void A_pull_comes_after_the_other_changes_of_a_visit_and_empty_changes_are_allowed()
    {
        using var run = new NoisyQuadratic(2) { Options = new() { CustomMethod = static () => new Pulling() } };
        run[0].Rate = run[1].Rate = 0;

        run.Train(50);

        // The fixed points of x ← 7 + (2 − x) / 2, and of the pull alone.
        Assert.Equal(16.0 / 3, run[0].Weights[0], 1e-4);
        Assert.Equal(2, run[0].Weights[1], 1e-4);
    }

    [Fact]
    public void An_exception_of_a_method_is_thrown_by_UpdateWait()
    {
        using var run = new NoisyQuadratic(2) { Options = new() { CustomMethod = static () => new Throwing() } };
        Assert.Contains("my mistake", Assert.ThrowsAny<Exception>(() => run.Train(20)).ToString(), StringComparison.Ordinal);
    }

    [Fact]
    public void Workers_with_different_methods_do_not_mix_and_say_why()
    {
        using var run = new NoisyQuadratic(2);
        run.Connect(run[1], run.Options with { Method = GossipMethods.GoSgd });
        run.Train(50);

        Assert.Equal(NoisyQuadratic.LossAlone(50), run[0].Loss);
        string warning = Assert.Single(run[0].Logs.Warnings).ToString();
        Assert.Contains("uses the method gosgd, but this worker uses sparse", warning, StringComparison.Ordinal);
    }

    [Fact]
    public void GoSGD_converges_to_the_mean_of_the_models()
    {
        using var run = new NoisyQuadratic(4) { Options = new() { Method = GossipMethods.GoSgd, Bootstrap = BootstrapSource.None } };
        foreach (NoisyQuadratic.Worker worker in run.Workers)
        {
            worker.Rate = 0;
            Array.Fill(worker.Weights, worker.Index * worker.Index);
        }

        run.Train(100);

        Assert.All(run.Workers.SelectMany(worker => worker.Weights), weight => Assert.Equal(3.5, weight, 0.001));
    }

    /// <summary>Sends its weights to all peers. Each moves a little towards them, and answers with the opposite change.</summary>
    private sealed class Answering : OneWayMethod
    {
        public override bool RequiresCommonModel => false;

        public override void Visit(WeightBlock block, ReadOnlySpan<float> weights)
        {
            block.SetAnchor(weights);
            block.SendToAll(MemoryMarshal.AsBytes<float>([0, weights[0]]));
        }

        public override bool Receive(string peer, WeightBlock block, ReadOnlySpan<byte> message)
        {
            ReadOnlySpan<float> values = MemoryMarshal.Cast<byte, float>(message);
            float change = values[0] == 0 ? (values[1] - block.Anchor[0]) / 16 : values[1];
            if (values[0] == 0 && !block.SendTo(peer, MemoryMarshal.AsBytes<float>([1, -change])))
                return true;
            Assert.False(block.SendTo("nobody", message));
            block.Add([.. Enumerable.Repeat(change, block.Length)]);
            return true;
        }
    }

    private sealed class Pulling : HalfwayAveraging
    {
        public override void Visit(WeightBlock block, ReadOnlySpan<float> weights)
        {
            block.Pull(0.5f);
            block.SetAnchor([0, 1], [2, 2]);
            block.Update([0], scale: 0, [7]);
            block.SetAnchor([], []);
            block.Update([], scale: 0, []);
        }
    }

    private sealed class Throwing : HalfwayAveraging
    {
        public override bool Receive(string peer, WeightBlock block, ReadOnlySpan<byte> message) =>
            throw new InvalidOperationException("my mistake");
    }
}
