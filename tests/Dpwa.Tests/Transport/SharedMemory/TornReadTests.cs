using System.Runtime.InteropServices;
using System.Runtime.Versioning;
using Dpwa.Replication;
using Dpwa.Tensors;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.SharedMemory;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Transport.SharedMemory;

/// <summary>Tests that a reader notices when the peer has overwritten what it was reading.</summary>
[SupportedOSPlatform("linux")]
public sealed class TornReadTests : IDisposable
{
    private static readonly ParameterLayout Layout = new(ParameterLayout.Flat(20_000).Tensors) { PieceSize = 1 << 16 };
    private static readonly int Half = Layout.Pieces.Length / 2;

    private readonly SnapshotStore _store;
    private readonly IPeerMemory _peer;
    private Snapshot? _published;
    private ulong _newest;

    public TornReadTests()
    {
        Assert.SkipUnless(Memfd.IsSupported, "Shared memory is Linux's.");
        var memory = new SharedSlots(Layout.PayloadLength);
        _store = new SnapshotStore(Layout, memory);
        _peer = memory.TryOpen(memory.Ticket, out string problem) ?? throw new InvalidOperationException(problem);
        Publish();
    }

    [Fact]
    public void A_peers_snapshot_is_read_in_place()
    {
        Publish();
        float[] copy = new float[Layout.Elements];
        Read(_peer.Find(2)!, .., copy);
        Assert.All(copy, value => Assert.Equal(2, value));
        Assert.True(_peer.IsIntact(2));
        Assert.Null(_peer.Find(3));
    }

    [Fact]
    public void Unwritten_slots_have_no_snapshot() => Assert.Null(_peer.Find(0));

    [Fact]
    public void A_snapshot_is_invalidated_when_the_peer_reuses_its_slot()
    {
        Publish();
        Assert.True(_peer.IsIntact(1));
        _store.TryWrite(_published);
        Assert.False(_peer.IsIntact(1));
        Assert.Null(_peer.Find(1));
        Assert.True(_peer.IsIntact(2));
    }

    [Fact]
    public void A_snapshot_stays_while_the_peer_leases_it()
    {
        using Snapshot leased = Publish().Lease();
        for (int i = 0; i < 2 * SnapshotStore.Count; i++)
            Publish();
        Assert.True(_peer.IsIntact(leased.Sequence));
    }

    /// <summary>
    /// The writer never waits for the reader. Every second time, the reader is slow, so that it surely reads something torn.
    /// </summary>
    [Fact]
    public async Task A_read_is_intact_or_found_to_be_torn_however_fast_the_peer_writes()
    {
        const int enough = 200;
        bool isOver = false;
        Task writing = Task.Factory.StartNew(
            () =>
            {
                for (int i = 0; !Volatile.Read(ref isOver); i++)
                {
                    Publish();

                    // Now and then, a fast reader gets the time to finish.
                    if (i % 16 == 0)
                        Thread.Sleep(1);
                }
            },
            TestContext.Current.CancellationToken,
            TaskCreationOptions.LongRunning,
            TaskScheduler.Default);
        int intact = 0, torn = 0;
        try
        {
            float[] copy = new float[Layout.Elements];
            for (int i = 0; intact < enough || torn < enough; i++)
            {
                bool isSlow = i % 2 == 0;
                TestContext.Current.CancellationToken.ThrowIfCancellationRequested();
                ulong sequence = Volatile.Read(ref _newest);
                if (_peer.Find(sequence) is not { } snapshot)
                    continue;
                Read(snapshot, ..Half, copy);
                while (isSlow && Volatile.Read(ref _newest) < sequence + SnapshotStore.Count)
                    Thread.Yield();
                Read(snapshot, Half.., copy);
                if (_peer.IsIntact(sequence))
                {
                    intact++;
                    Assert.False(isSlow);
                    Assert.Equal(-1, copy.AsSpan().IndexOfAnyExcept((float)sequence));
                }
                else
                {
                    torn++;
                }
            }
        }
        finally
        {
            Volatile.Write(ref isOver, true);
            await writing;
        }
    }

    public void Dispose()
    {
        _peer?.Dispose();
        _store?.Dispose();
    }

    private static void Read(IPayload payload, Range pieces, float[] copy)
    {
        foreach (Piece piece in Layout.Pieces.AsSpan()[pieces])
            piece.In(payload).CopyTo(MemoryMarshal.AsBytes(copy.AsSpan())[piece.Start..]);
    }

    /// <summary>Publishes a model in which each value is the number of the snapshot.</summary>
    private Snapshot Publish()
    {
        Snapshot next = _store.TryWrite(_published)!;
        ulong sequence = _newest + 1;
        foreach (Piece piece in Layout.Pieces)
            MemoryMarshal.Cast<byte, float>(piece.In(next)).Fill(sequence);
        next.Sequence = sequence;
        _store.Published(_published = next);
        Volatile.Write(ref _newest, sequence);
        return next;
    }
}
