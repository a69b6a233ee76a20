using Dpwa.Transport;

namespace Dpwa.Benchmarks.Visits;

/// <summary>Stands in for the streams to three peers. It copies each packet, as the frame of a real stream does.</summary>
internal sealed class CollectingStreams : IStreams, INeighbors
{
    private readonly byte[] _memory = new byte[64 << 20];
    private int _used;

    public StreamOwner Owner { get; private set; } = null!;

    public List<ReadOnlyMemory<byte>> Packets { get; } = [];

    /// <summary>The budget of each step.</summary>
    public double Bytes { get; set; }

    public INeighbors Neighbors => this;

    public double MissedShare => 0;

    public int Sources => 3;

    public IStreams For(StreamOwner owner)
    {
        Owner = owner;
        return this;
    }

    public void Clear()
    {
        Packets.Clear();
        _used = 0;
    }

    public void Broadcast(ReadOnlySpan<byte> packet)
    {
        packet.CopyTo(_memory.AsSpan(_used));
        Packets.Add(_memory.AsMemory(_used, packet.Length));
        _used += packet.Length;
    }

    public double Budget(TimeSpan interval) => Bytes;

    public void Start()
    {
    }

    public void Close() => throw new NotSupportedException();

    public void ResetMissedShare() => throw new NotSupportedException();

    public ValueTask AnswerAsync(ICall call) => throw new NotSupportedException();

    public bool SendsTo(ulong peer) => throw new NotSupportedException();

    public void Send(ulong peer, ReadOnlySpan<byte> packet) => throw new NotSupportedException();

    public double UsualRate() => throw new NotSupportedException();

    public bool IsSending(TimeSpan queuedAt) => throw new NotSupportedException();
}
