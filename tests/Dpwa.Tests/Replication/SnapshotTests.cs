using CsCheck;
using Dpwa.Replication;
using Dpwa.Tests.Support;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Replication;

public class SnapshotTests
{
    private static readonly ParameterLayout Layout = new([
        new("a", [3], ElementType.Float32, TensorRole.Parameter),
        new("b", [5], ElementType.Float16, TensorRole.Parameter),
        new("c", [7], ElementType.Float64, TensorRole.Statistic),
        new("d", [9], ElementType.BFloat16, TensorRole.Parameter)]);

    [Fact]
    public void A_leased_snapshot_is_never_reused_for_writing()
    {
        var store = new SnapshotStore(Layout);
        var leased = new List<Snapshot>();
        while (store.TryWrite() is { } next)
        {
            Assert.DoesNotContain(next, leased);
            store.Published(next);
            leased.Add(next.Lease());
        }

        Assert.Equal(SnapshotStore.Count, leased.Count);
        leased[0].Dispose();
        Assert.Same(leased[0], store.TryWrite());
    }

    [Fact]
    public void One_unreleased_lease_does_not_block_publishing()
    {
        var store = new SnapshotStore(Layout);
        store.Published(store.TryWrite()!.Lease());
        for (int i = 0; i < 5; i++)
        {
            Snapshot next = store.TryWrite()!;
            Assert.False(next.IsLeased);
            store.Published(next);
        }
    }

    [Fact]
    public void Releasing_a_lease_twice_throws()
    {
        Snapshot snapshot = StandaloneSnapshot.Of(Layout);
        snapshot.Dispose();
        Assert.Throws<InvalidOperationException>(snapshot.Dispose);
    }

    [Fact]
    public void A_payload_in_chunks_of_any_size_arrives_intact_and_verified() =>
        Gen.Int[1, 300].Sample(step =>
        {
            byte[] sent = Payload(new Random(step));
            IncomingPayload incoming = StandaloneSnapshot.Of(Layout).Incoming.Expect(Layout.Whole);
            Receive(incoming, sent, step);
            Assert.True(incoming.IsFinite);
            Assert.Equal(sent, incoming.Slice(0, sent.Length).ToArray());
        });

    [Fact]
    public void A_non_finite_value_is_detected_at_any_offset_of_any_tensor_however_it_arrives() =>
        Gen.Select(Gen.Int[0, 3], Gen.Int[0, 8], Gen.Int[1, 300], Gen.Bool).Sample((tensor, element, step, infinite) =>
        {
            TensorInfo info = Layout.Tensors[tensor];
            element %= (int)info.Elements;
            byte[] sent = Payload(new Random(1));
            Span<byte> value = sent.AsSpan((int)Layout.Offset(tensor) + element * info.Type.Size(), info.Type.Size());
            switch (info.Type)
            {
                case ElementType.Float32: BitConverter.TryWriteBytes(value, infinite ? float.NegativeInfinity : float.NaN); break;
                case ElementType.Float64: BitConverter.TryWriteBytes(value, infinite ? double.PositiveInfinity : double.NaN); break;
                case ElementType.Float16: BitConverter.TryWriteBytes(value, infinite ? Half.PositiveInfinity : Half.NaN); break;
                default: BitConverter.TryWriteBytes(value, (ushort)(infinite ? 0xFF80 : 0x7FC0)); break;
            }

            IncomingPayload incoming = StandaloneSnapshot.Of(Layout).Incoming.Expect(Layout.Whole);
            Receive(incoming, sent, step);
            Assert.False(incoming.IsFinite);
        });

    [Fact]
    public void A_snapshot_that_its_owner_still_needs_is_not_reused_for_writing()
    {
        var store = new SnapshotStore(Layout);
        Snapshot first = store.TryWrite()!, second = store.TryWrite(first)!;
        Assert.Equal(3, new[] { first, second, store.TryWrite(first, second) }.Distinct().Count());
        Assert.Same(first, store.TryWrite(second));
    }

    [Fact]
    public void New_memory_has_no_old_values_between_the_tensors()
    {
        Snapshot snapshot = new SnapshotStore(Layout, new UsedMemory()).TryWrite()!;
        Assert.Equal(Layout.Tensors.Sum(tensor => tensor.ByteLength), snapshot.Slice(0, snapshot.Length).Span.Count((byte)7));
    }

    private static byte[] Payload(Random random)
    {
        // Bytes below 0x38 form finite values in every element type.
        byte[] bytes = new byte[Layout.PayloadLength];
        for (int t = 0; t < Layout.Tensors.Length; t++)
        {
            for (int i = 0; i < Layout.Tensors[t].ByteLength; i++)
                bytes[(int)Layout.Offset(t) + i] = (byte)random.Next(0x38);
        }

        return bytes;
    }

    private static void Receive(IncomingPayload incoming, ReadOnlySpan<byte> bytes, int step)
    {
        for (int at = 0; at < bytes.Length;)
        {
            Span<byte> next = incoming.Slice(at, Math.Min(step, bytes.Length - at)).Span;
            bytes.Slice(at, next.Length).CopyTo(next);
            incoming.ArrivedUntil(at += next.Length);
        }
    }

    private sealed class UsedMemory : ISlotMemory
    {
        public IPayload TryAllocate(int index) => new BytesPayload([.. Enumerable.Repeat((byte)7, (int)Layout.PayloadLength)]);

        public void Withdraw(int index)
        {
        }

        public void Publish(int index, ulong sequence) => throw new NotSupportedException();

        public void Free() => throw new NotSupportedException();

        public void Dispose() => throw new NotSupportedException();
    }
}
