using Dpwa.Simulation;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Simulation;

/// <summary>
/// Trains small classifiers in virtual time. A worker whose model is damaged or runs away must not spoil the others' models,
/// and healthy workers must never refuse each other, however they train.
/// </summary>
public class DistantModelTests
{
    private static readonly TimeSpan Step = TimeSpan.FromMilliseconds(100);

    private static readonly string[] Ways =
    [
        "steadily", "with Adam", "with a warm-up", "10 times faster after a while", "in cycles", "by label", "with a slow worker",
        "with a restarted worker", "with fresh weights", "with a paused worker",
    ];

    public static TheoryData<string, int> Healthy => new(
        from way in Ways
        from workers in new[] { 2, 8 }
        select (way, workers));

    [Theory]
    [MemberData(nameof(Healthy))]
    public void Healthy_workers_never_refuse_each_other(string way, int workers)
    {
        for (int seed = 1; seed <= 2; seed++)
        {
            Result result = Train(way, workers, seed);
            Assert.True(result.Refusals == 0, $"{result.Refusals} refusals with seed {seed}");
        }
    }

    /// <summary>The first worker has a flipped bit in an exponent, or a learning rate that is 100 times too high.</summary>
    [Theory]
    [InlineData("with a flipped bit", PayloadCodec.Float32)]
    [InlineData("with a flipped bit", PayloadCodec.Difference)]
    [InlineData("with a learning rate that becomes wrong", PayloadCodec.Float32)]
    public void A_bad_model_does_not_spoil_the_others(string way, PayloadCodec codec)
    {
        double without = Enumerable.Range(1, 8).Average(seed => Train("steadily", 3, seed).Accuracies.Min());
        Result[] with = [.. Enumerable.Range(1, 8).Select(seed => Train(way, 4, seed, codec))];
        Assert.All(with, result => Assert.True(result.Refusals > 0, "nobody has refused the bad model"));
        double others = with.Average(result => result.Accuracies[1..].Min());
        Assert.True(others > without - 0.02, $"the others classify {others:0.000} correctly, and {without:0.000} without the bad worker");
    }

    private static Result Train(string way, int workers, int seed, PayloadCodec codec = PayloadCodec.Float32)
    {
        const int steps = 400, peerTooFar = 16;
        using var logs = new RecordingLogs();
        DpwaOptions options = GossipMethods.Options("ad-psgd") with
        {
            Nodes = [.. Enumerable.Range(1, workers).Select(i => new DpwaNode($"w{i}", "virtual", i))],
            Codec = codec,
            LoggerFactory = logs,
            Bootstrap = way == "with fresh weights" ? BootstrapSource.None : BootstrapSource.Peer,
        };

        // In such a small net, equal data look different now and then. Workers would then wait for exchanges, which keeps a bad model close
        // to the others. So an exchange takes too long for that if there is one.
        bool isBad = way is "with a flipped bit" or "with a learning rate that becomes wrong";
        var cluster = new VirtualCluster(
            options,
            ParameterLayout.Flat(SmallNet.Length),
            seed,
            new() { Latency = (isBad ? 0.04 * Step : TimeSpan.FromMilliseconds(1)).TotalSeconds });
        var data = new SmallData(seed);
        SmallNet[] nets =
        [.. Enumerable.Range(0, workers).Select(worker => new SmallNet(data, new Random(seed * 100 + worker), way == "with Adam"))];
        int[] lives = new int[workers], done = new int[workers];
        for (int worker = 0; worker < workers; worker++)
        {
            SmallNet.Initialize(cluster.Model(worker).Values(), new Random(seed));
            Begin(worker, life: 0);
        }

        if (way is "with a restarted worker" or "with fresh weights")
        {
            cluster.After(steps / 2 * Step, () =>
            {
                cluster.Restart(0);
                SmallNet.Initialize(cluster.Model(0).Values(), new Random(seed + 1000));
                Begin(0, ++lives[0]);
            });
        }

        if (way == "with a paused worker")
        {
            cluster.After(steps / 10 * Step, () => cluster.Freeze(0, frozen: true));
            cluster.After(steps * 3 / 4 * Step, () => cluster.Freeze(0, frozen: false));
        }

        cluster.Run(steps * Step);
        int refusals = logs.Of(peerTooFar).Count;
        return new(refusals, [.. Enumerable.Range(0, workers).Select(worker => data.Accuracy(cluster.Model(worker).Values()))]);

        void Begin(int worker, int life)
        {
            cluster.UpdateSend(worker, 1);
            cluster.After(Step * (worker == 0 && way == "with a slow worker" ? 10 : 1), () =>
            {
                if (life != lives[worker])
                    return;
                Span<float> model = cluster.Model(worker).Values();
                int step = done[worker]++;
                if (worker == 0 && step == steps / 2 && way == "with a flipped bit")
                    model[7] = 1e30f;
                nets[worker].Learn(model, (way == "with Adam" ? 0.003 : 0.02) * Speed(worker, step), way == "by label" ? worker : null);
                cluster.UpdateWait(worker, 1, _ => Begin(worker, life));
            });
        }

        double Speed(int worker, int step) => way switch
        {
            "with a warm-up" => Math.Min(1, step / 100.0),
            "10 times faster after a while" => step < steps / 2 ? 1 : 10,
            "in cycles" => 1 + Math.Cos(Math.PI * (step % 50) / 50),
            "with a learning rate that becomes wrong" when worker == 0 && step >= steps / 2 => 100,
            _ => 1,
        };
    }

    private sealed record Result(int Refusals, double[] Accuracies);

    /// <summary>Points around the centers of four classes.</summary>
    private sealed class SmallData
    {
        public const int Inputs = 8, Classes = 4;

        private readonly float[][] _centers;
        private readonly (float[] Point, int Label)[] _test;

        public SmallData(int seed)
        {
            var random = new Random(seed);
            _centers = [.. Enumerable.Range(0, Classes).Select(_ => Center())];
            _test = [.. Enumerable.Range(0, 1000).Select(i => (Draw(random, i % Classes), i % Classes))];

            float[] Center() => [.. Enumerable.Range(0, Inputs).Select(_ => 2 * random.NextSingle() - 1)];
        }

        public float[] Draw(Random random, int label) =>
            [.. _centers[label].Select(center => center + 2 * (random.NextSingle() + random.NextSingle() - 1))];

        public double Accuracy(ReadOnlySpan<float> model)
        {
            int right = 0;
            Span<float> hidden = stackalloc float[SmallNet.Hidden], shares = stackalloc float[Classes];
            foreach ((float[] point, int label) in _test)
            {
                SmallNet.Classify(model, point, hidden, shares);
                right += shares.IndexOf(shares.ToArray().Max()) == label ? 1 : 0;
            }

            return right / (double)_test.Length;
        }
    }

    /// <summary>A net with one hidden layer that trains on batches of 16 points, by SGD with momentum or Adam.</summary>
    private sealed class SmallNet(SmallData data, Random random, bool usesAdam)
    {
        public const int Hidden = 32, Length = Hidden * (SmallData.Inputs + 1 + SmallData.Classes);

        private readonly float[] _gradient = new float[Length], _mean = new float[Length], _square = new float[Length];
        private int _steps;

        public static void Initialize(Span<float> model, Random random)
        {
            for (int i = 0; i < model.Length; i++)
                model[i] = (2 * random.NextSingle() - 1) * 0.35f;
        }

        public static void Classify(ReadOnlySpan<float> model, float[] point, Span<float> hidden, Span<float> shares)
        {
            shares.Clear();
            for (int h = 0; h < Hidden; h++)
            {
                ReadOnlySpan<float> unit = model.Slice(h * Length / Hidden, Length / Hidden);
                float sum = unit[SmallData.Inputs];
                for (int i = 0; i < point.Length; i++)
                    sum += unit[i] * point[i];
                hidden[h] = Math.Max(0, sum);
                for (int c = 0; c < shares.Length; c++)
                    shares[c] += hidden[h] * unit[SmallData.Inputs + 1 + c];
            }

            float most = shares.ToArray().Max(), total = 0;
            foreach (ref float share in shares)
                total += share = MathF.Exp(share - most);
            foreach (ref float share in shares)
                share /= total;
        }

        public void Learn(Span<float> model, double rate, int? label)
        {
            const int batch = 16;
            Array.Clear(_gradient);
            Span<float> hidden = stackalloc float[Hidden], errors = stackalloc float[SmallData.Classes];
            for (int n = 0; n < batch; n++)
            {
                int right = (label ?? random.Next(SmallData.Classes)) % SmallData.Classes;
                float[] point = data.Draw(random, right);
                Classify(model, point, hidden, errors);
                errors[right] -= 1;
                for (int h = 0; h < Hidden; h++)
                {
                    Span<float> unit = model.Slice(h * Length / Hidden, Length / Hidden);
                    Span<float> gradient = _gradient.AsSpan(h * Length / Hidden, Length / Hidden);
                    float back = 0;
                    for (int c = 0; c < errors.Length; c++)
                    {
                        gradient[SmallData.Inputs + 1 + c] += errors[c] * hidden[h] / batch;
                        back += errors[c] * unit[SmallData.Inputs + 1 + c] / batch;
                    }

                    for (int i = 0; i < point.Length && hidden[h] > 0; i++)
                        gradient[i] += back * point[i];
                    gradient[SmallData.Inputs] += hidden[h] > 0 ? back : 0;
                }
            }

            _steps++;
            for (int i = 0; i < Length; i++)
            {
                float g = _gradient[i];
                _mean[i] = usesAdam ? 0.9f * _mean[i] + 0.1f * g : 0.9f * _mean[i] + g;
                _square[i] = 0.999f * _square[i] + 0.001f * g * g;
                double scale = usesAdam ? (1 - Math.Pow(0.9, _steps)) * (Math.Sqrt(_square[i] / (1 - Math.Pow(0.999, _steps))) + 1e-8) : 1;
                model[i] -= (float)(rate * _mean[i] / scale);
            }
        }
    }
}
