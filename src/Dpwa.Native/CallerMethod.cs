using System.Runtime.InteropServices;

namespace Dpwa.Native;

/// <summary>A <see cref="OneWayMethod"/> that the C caller implements with a callback.</summary>
internal sealed unsafe class CallerMethod : OneWayMethod
{
    [ThreadStatic]
    private static WeightBlock? s_block;

    private readonly Lock _lock = new();
    private readonly long _instance;

    /// <summary>The caller's structure; null once the caller may have freed it.</summary>
    private NativeMethod* _method;

    private long? _seed;

    /// <exception cref="ArgumentException">The structure is incomplete.</exception>
    public CallerMethod(NativeMethod* method, long instance)
    {
        if (method->Call is null || Texts.Read(method->Name) is not { Length: > 0 } name)
            throw new ArgumentException("The method has no name or no callback.");
        _method = method;
        _instance = instance;
        Name = name;
        VisitInterval = method->VisitInterval;
        RequiresCommonModel = method->RequiresCommonModel != 0;
    }

    /// <summary>The block of the callback that is running on this thread.</summary>
    /// <exception cref="InvalidOperationException">There is none.</exception>
    public static WeightBlock Block =>
        s_block ?? throw new InvalidOperationException("A block can be used only during the call that has passed it, and on its thread.");

    /// <summary>Whether this thread is inside the callback.</summary>
    public bool IsCalling => _lock.IsHeldByCurrentThread;

    public override string Name { get; }

    public override int VisitInterval { get; }

    public override bool RequiresCommonModel { get; }

    public override void Reset(int blocks) => Call(new() { Event = MethodEvent.Reset, Length = blocks }, block: null);

    public override void Visit(WeightBlock block, ReadOnlySpan<float> weights) =>
        Call(MethodEvent.Visit, block, peer: "", MemoryMarshal.AsBytes(weights));

    public override bool Receive(string peer, WeightBlock block, ReadOnlySpan<byte> message) =>
        Call(MethodEvent.Receive, block, peer, message);

    /// <summary>Waits for a callback that is running, and makes no further ones.</summary>
    public void Close()
    {
        lock (_lock)
            _method = null;
    }

    private bool Call(MethodEvent kind, WeightBlock block, string peer, ReadOnlySpan<byte> data)
    {
        fixed (byte* bytes = data, sender = Texts.Terminated(peer), tensor = Texts.Terminated(block.Tensor.Name))
        {
            _seed ??= block.Random.NextInt64();
            var call = new NativeCall
            {
                Event = kind,
                Index = block.Index,
                Length = block.Length,
                Workers = block.Workers,
                Rank = block.Rank,
                Steps = block.Steps,
                Bytes = data.Length,
                Budget = block.Budget,
                Seed = _seed.Value,
                Tensor = tensor,
                Peer = sender,
                Data = bytes,
            };
            return Call(call, block);
        }
    }

    private bool Call(NativeCall call, WeightBlock? block)
    {
        lock (_lock)
        {
            if (_method is null)
                return true;
            _method->Current = call;
            _method->Instance = _instance;
            _method->Answer = CallerAnswer.None;
            s_block = block;
            _method->Call(_method);
            s_block = null;
            return _method->Answer != CallerAnswer.Refused;
        }
    }
}
