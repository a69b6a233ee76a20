using Dpwa.Checkpoints;
using Dpwa.Replication;

namespace Dpwa.Tests.Checkpoints;

/// <summary>
/// Tests that a worker can continue from a checkpoint, and that an unsuitable checkpoint is rejected before it changes
/// anything.
/// </summary>
public sealed class WorkerCheckpointTests : IDisposable
{
    private static readonly DpwaOptions Alone = new() { Workers = [new("w1", "127.0.0.1", 0)] };
    private readonly TemporaryCheckpoint _scratch = new();

    public void Dispose() => _scratch.Dispose();

    [Fact]
    public async Task A_worker_continues_with_the_next_step()
    {
        float[] x = [1, 2, 3];
        await using (var worker = new DpwaConnection("w1", Alone))
        {
            for (int i = 0; i < 5; i++)
                Step(worker, x);
            Assert.Equal((5, 5), (worker.Clock, worker.Worker.Checkpoints.Capture().Value.Step));
            DpwaCheckpoint.Save(_scratch.Path, worker, x, new Dictionary<string, string> { ["epoch"] = "2" });
        }

        float[] back = new float[3];
        await using var next = new DpwaConnection("w1", Alone);
        Assert.Equal("2", Assert.Single(DpwaCheckpoint.Load(_scratch.Path, next, back), n => n.Key == "epoch").Value);
        Assert.Equal(x, back);
        Assert.Equal(5, next.Clock);
        Step(next, back);
        Assert.Equal((6, 6), (next.Clock, next.Worker.Checkpoints.Capture().Value.Step));
    }

    [Theory]
    [InlineData(1e-300, 0)]
    [InlineData(1.0 / 3, 1L << 53)]
    public async Task Numbers_of_a_state_are_kept_exactly(double clock, long step)
    {
        await using var worker = new DpwaConnection("w1", Alone);
        CheckpointState state = worker.Worker.Checkpoints.Capture().Value with { Clock = clock, Step = step };
        worker.Worker.Checkpoints.Import(state);
        DpwaCheckpoint.Save(_scratch.Path, worker, new float[1]);
        await using var next = new DpwaConnection("w1", Alone);
        DpwaCheckpoint.Load(_scratch.Path, next, new float[1]);
        Assert.Equal(state, next.Worker.Checkpoints.Capture().Value);
    }

    [Fact]
    public async Task A_parameter_set_is_loaded_in_place_in_its_own_types()
    {
        var model = new Model(1);
        await using (var worker = new DpwaConnection("w1", Alone, model))
        {
            worker.UpdateSend(1);
            worker.UpdateWait(1);
            DpwaCheckpoint.Save(_scratch.Path, worker);
        }

        var other = new Model(2);
        await using var next = new DpwaConnection("w1", Alone, other);
        DpwaCheckpoint.Load(_scratch.Path, next);
        Assert.Equal(model.Bytes, other.Bytes);
        Assert.Equal((1, 1), (other.Loads, other.Stores));
        Assert.Equal(1, next.Clock);
    }

    [Fact]
    public async Task A_worker_that_has_started_to_train_rolls_back_and_keeps_its_clock()
    {
        await using var worker = new DpwaConnection("w1", Alone);
        DpwaCheckpoint.Save(_scratch.Path, worker, new float[] { 9 });
        float[] x = [1];
        Step(worker, x);
        DpwaCheckpoint.Load(_scratch.Path, worker, x);
        Assert.Equal([9f], x);
        Assert.Equal(1, worker.Clock);
    }

    [Fact]
    public async Task All_differences_are_reported_at_once_and_nothing_is_changed()
    {
        var model = new Model(1);
        await using var node = new DpwaConnection("w1", Alone, model);
        _scratch.Save(
            TemporaryCheckpoint.Tensor("half", StoredType.F16, [3], new byte[6]),
            TemporaryCheckpoint.Tensor("other", StoredType.F32, [], new byte[4]));
        string refusal = _scratch.Refusal(() => DpwaCheckpoint.Load(_scratch.Path, node));
        foreach (
            string part in new[]
            {
                "do not pass the worker",
                "'half' is F16[3], expected F16[4]",
                "missing tensor 'double' (expected F64[1,2])",
                "unexpected tensor other F32[]",
                "Nothing was changed",
            })
            Assert.Contains(part, refusal, StringComparison.Ordinal);
        Assert.All(model.Bytes, value => Assert.Equal(1, value));
        Assert.Equal(0, model.Stores);
    }

    [Fact]
    public async Task A_damaged_or_truncated_file_changes_nothing()
    {
        float[] x = [1, 2, 3];
        await using var worker = new DpwaConnection("w1", Alone);
        DpwaCheckpoint.Save(_scratch.Path, worker, new float[] { 4, 5, 6 });
        byte[] whole = File.ReadAllBytes(_scratch.Path);
        for (int at = 0; at < whole.Length; at++)
        {
            byte[] damaged = [.. whole];
            damaged[at] ^= (byte)(1 << (at % 8));
            foreach (byte[] content in new[] { damaged, whole[..at] })
            {
                File.WriteAllBytes(_scratch.Path, content);
                _scratch.Refusal(() => DpwaCheckpoint.Load(_scratch.Path, worker, x));
            }
        }

        File.WriteAllBytes(_scratch.Path, [.. whole, 0]);
        Assert.Contains("too long", _scratch.Refusal(), StringComparison.Ordinal);
        Assert.Equal([1f, 2, 3], x);
        Assert.Equal(0, worker.Clock);
        File.WriteAllBytes(_scratch.Path, whole);
        DpwaCheckpoint.Load(_scratch.Path, worker, x);
        Assert.Equal([4f, 5, 6], x);
    }

    [Fact]
    public async Task The_dpwa_prefix_is_reserved_in_metadata()
    {
        await using var worker = new DpwaConnection("w1", Alone);
        Assert.Throws<ArgumentException>(() =>
            DpwaCheckpoint.Save(_scratch.Path, worker, new float[1], new Dictionary<string, string> { ["dpwa.clock"] = "7" }));
        Assert.Throws<InvalidOperationException>(() => DpwaCheckpoint.Save(_scratch.Path, worker));
        Assert.Empty(Directory.GetFiles(_scratch.Folder));
    }

    private static void Step(DpwaConnection worker, float[] x)
    {
        worker.UpdateSend(x, 1);
        for (int i = 0; i < x.Length; i++)
            x[i] *= 0.9f;
        worker.UpdateWait(x, 1);
    }

    /// <summary>A model with tensors of several types, the smaller elements first.</summary>
    private sealed class Model : IParameterSet
    {
        private readonly byte[][] _values;

        public Model(byte seed)
        {
            _values = [.. Layout.Tensors.Select(t => new byte[t.ByteLength])];
            foreach (byte[] value in _values)
                Array.Fill(value, seed);
        }

        public ParameterLayout Layout { get; } = new([
            new("half", [4], ElementType.Float16, TensorRole.Parameter),
            new("bfloat", [3], ElementType.BFloat16, TensorRole.Statistic),
            new("float", [], ElementType.Float32, TensorRole.Parameter),
            new("double", [1, 2], ElementType.Float64, TensorRole.Parameter)]);

        public byte[] Bytes => [.. _values.SelectMany(v => v)];

        public int Loads { get; private set; }

        public int Stores { get; private set; }

        public Span<byte> Segment(int index) => _values[index];

        public void Load(ReadOnlySpan<TensorRange> ranges) => Loads++;

        public void Store(ReadOnlySpan<TensorRange> ranges) => Stores++;
    }
}
