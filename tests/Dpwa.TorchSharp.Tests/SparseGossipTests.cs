using Dpwa.Simulation.Machines;
using Dpwa.TorchSharp.Binding;
using Dpwa.TorchSharp.Tests.Support;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests;

/// <summary>Trains real modules with <c>method: sparse</c>, in virtual time.</summary>
public sealed class SparseGossipTests
{
    private const int Inputs = 8;

    /// <summary>Each worker trains only one of two outputs, so it can learn the other one only from its peer's messages.</summary>
    [Theory]
    [InlineData("in place")]
    [InlineData("staged")]
    [InlineData("queued")]
    public void Two_workers_learn_from_each_other_and_end_with_one_model(string staging)
    {
        using DisposeScope scope = NewDisposeScope();
        var cluster = new VirtualCluster(new() { Method = "sparse", Workers = [new("w1", "w1", 1), new("w2", "w2", 1)] }, seed: 1);
        using Worker first = new(cluster, 0, staging), second = new(cluster, 1, staging);
        Worker[] workers = [first, second];
        double[] initial = first.Errors();

        for (int step = 0; step < 400; step++)
        {
            Array.ForEach(workers, worker => worker.Step());
            cluster.Run(TimeSpan.FromMilliseconds(100));
        }

        Assert.All(workers, AssertHasLearned);
        Assert.Equal(staging == "queued", first.Arrivals > 390);
        Assert.All(first.Tensors().Zip(second.Tensors()), pair => Assert.NotEqual(pair.First, pair.Second));

        MergeResult? theirs = null;
        cluster.Events.At(cluster.Now, EventPhase.Network, () => theirs = second.Connection.FinalMerge(1));
        Assert.Equal((1, 1), (first.Connection.FinalMerge(1).Merged, theirs?.Merged));
        Assert.Equal(first.Tensors(), second.Tensors());
        Assert.All(workers, AssertHasLearned);

        void AssertHasLearned(Worker worker) =>
            Assert.All(worker.Errors().Zip(initial), errors => Assert.InRange(errors.First, 0, errors.Second / 10));
    }

    /// <summary>A worker with a float32 layer, batch normalization and a bfloat16 layer, which learn to copy two inputs.</summary>
    private sealed class Worker : IDisposable
    {
        private readonly int _index;
        private readonly Generator _random;
        private readonly Sequential _body = nn.Sequential(nn.Linear(Inputs, 16, hasBias: false), nn.BatchNorm1d(16));
        private readonly Linear _head = nn.Linear(16, 2, dtype: ScalarType.BFloat16);
        private readonly Sequential _net;
        private readonly SGD _optimizer;
        private readonly ModuleParameterSet _parameters;

        public Worker(VirtualCluster cluster, int index, string staging)
        {
            (_index, _random, _net) = (index, new((ulong)index + 1), nn.Sequential(_body, _head));
            using (no_grad())
            {
                using var same = new Generator(0);
                foreach (Tensor weights in (Tensor[])[_body.parameters().First(), _head.weight, _head.bias!])
                    weights.copy_(0.3 * randn(weights.shape, generator: same));
            }

            _optimizer = optim.SGD(_net.parameters(), learningRate: 0.02);
            var options = new DpwaTorchOptions { SimulatedGpu = staging == "queued" ? SimulatedGpu.InVirtualTime : SimulatedGpu.None };
            _parameters = new(_net, options, stageAll: staging == "staged");
            Connection = cluster.Connect(index, _parameters);
        }

        public DpwaConnection Connection { get; }

        public int Arrivals { get; private set; }

        public void Step()
        {
            using DisposeScope scope = NewDisposeScope();
            Connection.UpdateSend(1);
            _optimizer.zero_grad();
            Tensor loss = SquaredErrors(batchSize: 64, _random)[_index];
            loss.backward();
            _optimizer.step();
            Connection.UpdateWait(loss.item<float>());
            Arrivals += _parameters.Queue.TryReport() ? 1 : 0;
        }

        /// <summary>Returns the mean squared error of each output, with the running statistics.</summary>
        public double[] Errors()
        {
            using var test = new Generator(100);
            _body.eval();
            double[] errors = [.. SquaredErrors(batchSize: 1000, test).data<float>().Select(error => (double)error)];
            _body.train();
            return errors;
        }

        public byte[][] Tensors() => [.. _net.Floating().Select(tensor => tensor.bytes.ToArray())];

        public void Dispose()
        {
            foreach (IDisposable part in (IDisposable[])[Connection, _parameters, _optimizer, _net, _body, _head, _random])
                part.Dispose();
        }

        private Tensor SquaredErrors(int batchSize, Generator random)
        {
            Tensor inputs = randn([batchSize, Inputs], generator: random);
            Tensor outputs = _head.forward(_body.forward(inputs).to(ScalarType.BFloat16)).to(ScalarType.Float32);
            return (outputs - inputs.narrow(1, 0, 2)).square().mean([0]);
        }
    }
}
