using System.Runtime.InteropServices;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Methods.OneWay;

/// <summary>Tests the stripes with real threads and sockets.</summary>
public class LockStripeTests
{
    private const int Blocks = 256, Steps = 20;

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Calls_overlap_only_as_the_method_allows_and_no_change_is_lost(bool isThreadSafe)
    {
        List<Counting> methods = [];
        await using var mesh = Mesh.Published(3, _ => new float[Blocks * WeightBlock.MaxLength], Mesh.Options with
        {
            Method = GossipMethods.Auto,
            Bootstrap = BootstrapSource.None,
            TimeProvider = new NoTimeoutTimeProvider(),
            Policies = new() { OutlierFilter = false },
            CustomMethod = () =>
            {
                methods.Add(new(isThreadSafe));
                return methods[^1];
            },
        });

        float[][] models = await Task.WhenAll(mesh.Workers.Select(worker => Mesh.OnAThread(() =>
        {
            float[] model = new float[Blocks * WeightBlock.MaxLength];
            while (methods.Exists(one => !one.HasEnough))
                Step(worker, model);
            Step(worker, model);
            return model;
        })));

        Assert.All(models, model => Assert.All(model.Chunk(WeightBlock.MaxLength), block => Assert.Equal(Steps, block[0])));

        static void Step(DpwaConnection worker, float[] model)
        {
            worker.UpdateSend(model, loss: 1);
            worker.UpdateWait(model, loss: 1);
        }
    }

    /// <summary>Adds 1 to the first weight of a block for each of its first messages, and throws if calls overlap.</summary>
    private sealed class Counting(bool isThreadSafe) : OneWayMethod
    {
        private readonly int[] _calls = new int[isThreadSafe ? Blocks : 1], _received = new int[Blocks];

        public bool HasEnough => _received.Min() >= Steps;

        public override bool IsThreadSafe => isThreadSafe;

        public override bool RequiresCommonModel => false;

        public override void Visit(WeightBlock block, ReadOnlySpan<float> weights) =>
            Alone(block, () => block.SendToAll(BitConverter.GetBytes(block.Index)));

        public override bool Receive(string peer, WeightBlock block, ReadOnlySpan<byte> message)
        {
            Assert.Equal(block.Index, MemoryMarshal.Read<int>(message));
            Alone(block, () =>
            {
                block.Update([0], scale: 1, [_received[block.Index] < Steps ? 1 : 0]);
                Interlocked.Increment(ref _received[block.Index]);
            });
            return true;
        }

        private void Alone(WeightBlock block, Action action)
        {
            Assert.Equal(1, Interlocked.Increment(ref _calls[block.Index % _calls.Length]));
            action();
            Interlocked.Decrement(ref _calls[block.Index % _calls.Length]);
        }
    }
}
