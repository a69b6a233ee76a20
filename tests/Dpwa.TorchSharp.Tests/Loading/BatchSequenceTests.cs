using Dpwa.TorchSharp.Loading;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests.Loading;

/// <summary>Sequences in the shapes of the readers of the TorchSharp examples, and those that a list cannot stand for.</summary>
public sealed class BatchSequenceTests : IDisposable
{
    private const int Count = 20;

    private readonly List<(Tensor Data, Tensor Labels)> _held =
        [.. Enumerable.Range(0, Count).Select(index => (full(4, 3, index), full(4, index)))];

    public void Dispose()
    {
        foreach ((Tensor data, Tensor labels) in _held)
        {
            data.Dispose();
            labels.Dispose();
        }
    }

    [Fact]
    public void A_reader_that_holds_its_tensors_becomes_a_list_of_them()
    {
        IReadOnlyList<(Tensor Data, Tensor Labels)> list = BatchSequence.ToList(Read(index => _held[index]));

        Assert.Equal(Count, list.Count);
        Assert.All(list, (batch, index) => Assert.Same(_held[index].Data, batch.Data));
        Assert.DoesNotContain(list, batch => batch.Data.IsInvalid);
    }

    [Fact]
    public void A_reader_that_reshuffles_is_refused()
    {
        int reads = 0;
        AssertRefused(Read(index => _held[(index + reads++ / IBatchSource.Probed) % Count]));
    }

    [Theory]
    [InlineData(0)]
    [InlineData(Count - 1)]
    public void A_reader_that_transforms_a_batch_is_refused(int transformed) =>
        AssertRefused(Read(index => index == transformed ? (_held[index].Data.flip(1), _held[index].Labels) : _held[index]));

    [Fact]
    public void A_reader_that_refills_one_tensor_is_refused() => AssertRefused(Read(index => _held[0].Data.fill_(index)));

    [Fact]
    public void A_reader_that_disposes_each_batch_is_refused()
    {
        AssertRefused(Disposing());

        static IEnumerable<Tensor> Disposing()
        {
            for (int index = 0; index < Count; index++)
            {
                using Tensor batch = ones(4);
                yield return batch;
            }
        }
    }

    [Fact]
    public void A_reader_that_loads_its_batches_is_refused_before_it_has_loaded_them_all()
    {
        int loads = 0;
        AssertRefused(Read(index =>
        {
            loads++;
            return new float[] { index };
        }));
        Assert.InRange(loads, 1, Count - 1);
    }

    [Fact]
    public void An_endless_sequence_is_refused() =>
        Assert.Contains("endless", Assert.Throws<ArgumentException>(() => BatchSequence.ToList(Read(_ => _held[0], int.MaxValue))).Message);

    private static void AssertRefused<TBatch>(IEnumerable<TBatch> batches) =>
        Assert.Matches("DataLoader.*JoinStream.*ToList", Assert.Throws<ArgumentException>(() => BatchSequence.ToList(batches)).Message);

    private static IEnumerable<TBatch> Read<TBatch>(Func<int, TBatch> batchAt, int count = Count)
    {
        for (int index = 0; index < count; index++)
            yield return batchAt(index);
    }
}
