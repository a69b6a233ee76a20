using System.Runtime.InteropServices;
using Dpwa.Averaging;
using Dpwa.Model;
using Dpwa.Protocol;
using Dpwa.Simulation;

namespace Dpwa.Tests.Averaging;

/// <summary>Tests the rejection of models that are suddenly far away. DistantModelTests shows it in training.</summary>
public class DistanceGuardTests
{
    private static readonly ElementType[] Types = [ElementType.Float32, ElementType.Float64, ElementType.Float16, ElementType.BFloat16];

    public static TheoryData<string, TensorRole, bool> Models => new(
        from type in Types
        from kind in new[] { TensorRole.Parameter, TensorRole.Statistic }
        from arrives in new[] { false, true }
        select (type.ToString(), kind, arrives));

    /// <summary>Flips a bit in the exponent of one number, after some exchanges between healthy models.</summary>
    /// <param name="type">The type of the numbers.</param>
    /// <param name="kind">Weights, or running means and variances.</param>
    /// <param name="arrives">true to average while the peer's model arrives; false to do it afterwards.</param>
    [Theory]
    [MemberData(nameof(Models))]
    public void A_damaged_model_is_rejected(string type, TensorRole kind, bool arrives)
    {
        var layout = new ParameterLayout([new TensorInfo("weight", [70], Enum.Parse<ElementType>(type), kind)]);
        var random = new Random(1);
        (VirtualModel ownModel, VirtualModel peerModel) = (new(layout), new(layout));
        var own = new Replica(new SnapshotStore(layout), new(meetsFreshWeights: false));
        var peer = new Replica(new SnapshotStore(layout), new(meetsFreshWeights: false));
        double? timesTooFar;
        for (int i = 0; i < 10; i++)
        {
            Fill(ownModel);
            Fill(peerModel);
            Snapshot? average = Exchange();
            Assert.NotNull(average);
            own.Publish(average);
        }

        peerModel.Segment(0)[Enum.Parse<ElementType>(type).Size() - 1] ^= 0x40;
        Assert.Null(Exchange());
        Assert.True(timesTooFar > 30, $"{timesTooFar}");

        Snapshot? Exchange()
        {
            (Snapshot ours, Snapshot theirs) = (Next(own, ownModel), Next(peer, peerModel));
            if (!arrives)
                return own.Average(theirs, default, ours, factor: 0.5, out timesTooFar);
            using StreamingAverage mean = own.TryReceive(ours)!;
            theirs.Segment(0).CopyTo(mean.Next);
            mean.Advance((int)theirs.Length);
            return own.Finish(mean, default, ours, out timesTooFar);
        }

        static Snapshot Next(Replica state, VirtualModel model)
        {
            Snapshot next = state.Take(model)!;
            state.Publish(next);
            return next;
        }

        void Fill(VirtualModel model)
        {
            // 0.5 in each type, but for the lowest bits.
            Span<byte> bytes = model.Segment(0);
            int size = bytes.Length / 70;
            byte high = type == nameof(ElementType.Float16) ? (byte)0x38 : (byte)0x3F, low = size == sizeof(double) ? (byte)0xE0 : (byte)0;
            for (int i = 0; i < bytes.Length; i += size)
            {
                Span<byte> number = bytes.Slice(i, size);
                number.Clear();
                (number[^1], number[^2]) = (high, low);
                number[0] |= (byte)random.Next(4);
            }
        }
    }

    /// <summary>
    /// A laptop that slept finds everybody else far away. If it rejected them, they would all come back to its old model.
    /// </summary>
    [Theory]
    [InlineData(200, true)]
    [InlineData(11, false)]
    public void A_worker_that_was_paused_rejects_nobody(double peerClock, bool isAccepted)
    {
        var layout = ParameterLayout.Flat(2);
        var model = new VirtualModel(layout);
        var state = new Replica(new SnapshotStore(layout), new(meetsFreshWeights: false));
        for (int i = 0; i < 10; i++)
            Assert.NotNull(Meet(1 + i * 1e-4f, clock: i));
        Assert.Equal(isAccepted, Meet(9, peerClock) is not null);

        Snapshot? Meet(float value, double clock)
        {
            model.Values().Fill(1);
            Snapshot own = state.Take(model)!;
            own.Clock = 10;
            state.Publish(own);
            Snapshot? average = state.Average(
                new BytesPayload(MemoryMarshal.AsBytes<float>([value, value]).ToArray()),
                new MessageHeader { Sender = 1, Clock = clock },
                own,
                factor: 0.5,
                out _);
            if (average is not null)
                state.Publish(average);
            return average;
        }
    }

    /// <summary>Otherwise, a cluster could fall apart for good.</summary>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Two_workers_never_reject_each_other(bool meetsFreshWeights)
    {
        var random = new Random(1);
        int rejected = 0;
        for (int i = 0; i < 10_000; i++)
        {
            double[] one = Model(), other = Model();
            bool first = IsRejected(one, other), second = IsRejected(other, one);
            Assert.False(first && second, $"{string.Join(' ', one)} and {string.Join(' ', other)}");
            rejected += first || second ? 1 : 0;
        }

        Assert.True(rejected > 1000, $"{rejected}");

        double[] Model() => [.. Enumerable.Range(0, 3).Select(_ => (random.NextDouble() - 0.5) * Math.Pow(10, random.Next(3)))];

        bool IsRejected(double[] own, double[] peer)
        {
            var guard = new OutlierFilter(meetsFreshWeights);
            for (int exchange = 0; exchange < 10; exchange++)
                Assert.True(guard.IsUsual(1e-6, peer: 1));
            double squared = own.Zip(peer, (a, b) => (a - b) * (a - b)).Sum();
            return !guard.IsUsual(squared, peer: 1)
                && guard.TimesTooFar(new(squared, own.Sum(a => a * a), peer.Sum(b => b * b)), peer: 1, isBehind: false) is not null;
        }
    }
}
