using Dpwa.Tests.Support;

namespace Dpwa.Tests.Methods.AdPsgd;

/// <summary>
/// Tests real connections whose threads run at their own pace: no update of any worker is lost or applied twice, and no
/// state is torn.
/// </summary>
public class ConservationTests
{
    [Theory]
    [InlineData(2, TransportChoice.Tcp)]
    [InlineData(4, TransportChoice.Tcp)]
    [InlineData(4, TransportChoice.Auto)]
    public async Task Averaging_conserves_the_sum_of_updates(int workers, TransportChoice transport)
    {
        // With more steps, a worker whose peers stall could pass the staleness bound. One side then drops a concurrent swap by design.
        const int length = 100_001, steps = 30;

        // A rejection is one-sided by design, and these models look like outliers whenever a peer's value is close to zero.
        var policies = new PolicyOptions { OutlierFilter = false };
        DpwaOptions options = Mesh.Options with { Transport = transport, Bootstrap = BootstrapSource.None, Policies = policies };
        float[][] models = [.. Enumerable.Range(0, workers).Select(_ => new float[length])];
        await using var mesh = Mesh.Published(workers, i => models[i], options);

        double[] learned = await Task.WhenAll(Enumerable.Range(0, workers).Select(i => Mesh.OnAThread(() => Train(i))));

        // Messages that are still on their way arrive, and all workers apply them.
        Eventually.Idle(mesh.Workers);
        for (int i = 0; i < workers; i++)
            mesh.Workers[i].UpdateWait(models[i], 1);

        Assert.Contains(mesh.Workers.SelectMany(worker => worker.Peers), peer => peer.Exchanges > 0);
        Assert.All(models, model => Assert.Equal(-1, model.AsSpan().IndexOfAnyExcept(model[0])));
        Assert.Equal(learned.Sum(), models.Sum(model => (double)model[0]), 1e-3);

        double Train(int worker)
        {
            DpwaConnection node = mesh.Workers[worker];
            var random = new Random(worker);
            double sum = 0;
            for (int step = 0; step < steps; step++)
            {
                // The end of the step races with the exchange. The next step does not, so that the trainers cannot starve it.
                node.UpdateSend(models[worker], 1);
                float what = random.Next(4, 9) / 8f * (sum > 0 ? -1 : 1);
                sum += what;
                foreach (ref float value in models[worker].AsSpan())
                    value += what;
                node.UpdateWait(models[worker], 1);
                Eventually.Idle(node);
            }

            return sum;
        }
    }
}
