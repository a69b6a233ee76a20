using Dpwa.Simulation;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Runtime;

/// <summary>Tests the warning for workers that normalize with their own data only.</summary>
public class BatchNormTests
{
    private const int Length = 300, Warning = 45;

    [Theory(Timeout = 60_000)]
    [InlineData(true, TensorRole.Statistic, 2)]
    [InlineData(true, TensorRole.SecondMoment, 0)]
    [InlineData(false, TensorRole.Statistic, 0)]
    public async Task A_model_with_BatchNorm_is_warned_of_once_if_the_workers_data_differ(bool differ, TensorRole role, int warnings)
    {
        ParameterLayout layout = new([
            new("weight", [Length], ElementType.Float32, TensorRole.Parameter),
            new("other", [3], ElementType.Float32, role),
        ]);
        var logs = new RecordingLogs();
        DpwaOptions options = GossipMethods.Options("ad-psgd") with { LoggerFactory = logs, Transport = TransportChoice.Tcp };
        VirtualModel[] models = [new(layout), new(layout)];
        DpwaNode[] nodes = [new("w1", "127.0.0.1", 0), new("w2", "127.0.0.1", 0)];
        await using DpwaConnection one = new("w1", options with { Nodes = [nodes[0]] }, models[0]),
            other = new("w2", options with { Nodes = [nodes[1]] }, models[1]);
        one.AddPeer(nodes[1] with { Port = Pair.PortOf(other.ListenEndPoint) });
        other.AddPeer(nodes[0] with { Port = Pair.PortOf(one.ListenEndPoint) });
        await Task.WhenAll(Task.Run(() => Train(one, models[0], 1)), Task.Run(() => Train(other, models[1], differ ? 2 : 1)));
        Assert.Equal(warnings, logs.Of(Warning).Count);

        void Train(DpwaConnection worker, VirtualModel model, int data)
        {
            float[] wanted = Normal.Values(Length, data);
            var random = new Random(worker.ListenEndPoint.GetHashCode());

            // On a busy machine, there are fewer exchanges than steps.
            int most = warnings > 0 ? 10_000 : 600;
            for (int step = 0; step < most && logs.Of(Warning).Count < 2; step++)
            {
                worker.UpdateSend(1);
                Thread.Sleep(2);
                Span<float> weights = model.Values();
                for (int i = 0; i < Length; i++)
                    weights[i] += 0.05f * (wanted[i] + random.NextSingle() - 0.5f - weights[i]);
                worker.UpdateWait(1);
            }
        }
    }
}
