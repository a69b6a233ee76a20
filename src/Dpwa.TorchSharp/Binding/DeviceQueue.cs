using System.Numerics;
using System.Runtime.ExceptionServices;
using System.Runtime.InteropServices;
using Dpwa.Monitoring;
using Dpwa.Tensors.Selection;
using Dpwa.Tensors.Staging;
using Microsoft.Extensions.Logging;
using TorchSharp;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Binding;

/// <summary>Specifies whether tensors in host memory are staged as if they were on a GPU, for tests.</summary>
internal enum SimulatedGpu
{
    None,

    /// <summary>A thread reports the transfers, as for a real GPU.</summary>
    InRealTime,

    /// <summary>The test calls <see cref="DeviceQueue.TryReport"/>.</summary>
    InVirtualTime,
}

/// <summary>The pinned buffers and the thread with which a <see cref="ModuleParameterSet"/> is an <see cref="IDeviceQueue"/>.</summary>
/// <remarks>Both are created when the model is first found on one GPU. TorchSharp has no streams, so copies queue behind a step.</remarks>
internal sealed class DeviceQueue : IDisposable
{
    // A buffer holds the reads of one step. Its size is UsualBytes, less for a small model, or a sixteenth of a large model.
    private const long UsualBytes = 64 << 20;
    private const long MaxBytes = 1 << 30;
    private const long SampleBytes = 128 << 10;

    private const int PollMilliseconds = 1;

    private readonly ExchangedTensor[] _tensors;
    private readonly SimulatedGpu _simulation;
    private readonly TransferKernels _kernels;
    private readonly List<Tensor> _buffers = [];
    private readonly nint[] _addresses = new nint[IDeviceQueue.MaxBuffers];
    private readonly AutoResetEvent _wake = new(false);
    private Device? _device;
    private Tickets? _tickets;
    private Thread? _watcher;
    private long _reported;
    private bool _isMemoryShort;
    private volatile int _bufferCount;
    private volatile bool _isStopped;
    private volatile ExceptionDispatchInfo? _failure;

    /// <param name="tensors">The model's tensors, which the owner replaces in place.</param>
    public DeviceQueue(TensorSelection selection, ExchangedTensor[] tensors, SimulatedGpu simulation)
    {
        _tensors = tensors;
        _simulation = simulation;
        _kernels = new(selection, tensors, _addresses);
    }

    public Action<long>? Arrived { get; set; }

    public bool CanQueue { get; private set; }

    /// <summary>Whether the last step has queued its transfers, instead of waiting for the device.</summary>
    public bool IsActive { get; private set; }

    public int Buffers => _bufferCount;

    public int BufferBytes { get; private set; }

    public int WantedBuffers { get; set => field = Math.Clamp(value, field, IDeviceQueue.MaxBuffers); } = IDeviceQueue.MinBuffers;

    /// <summary>Whether all tensors are on the queue's device, with the sizes and types that peers know.</summary>
    public bool FitsModel
    {
        get
        {
            foreach (ExchangedTensor tensor in _tensors)
            {
                if (_device is null || !tensor.IsUnchangedOn(_device))
                    return false;
            }

            return true;
        }
    }

    public unsafe Span<byte> Buffer(int index) => new((byte*)_addresses[index], BufferBytes);

    /// <summary>Finds out whether the model can be queued. Call it when the device is idle.</summary>
    public void Reset(ILogger log)
    {
        ThrowIfFailed();
        IsActive = false;
        CanQueue = false;
        Tensor first = _tensors[0].Tensor;
        if (Arrived is null || _isStopped || first.IsInvalid || (first.device_type != DeviceType.CUDA && _simulation == SimulatedGpu.None))
            return;
        _device = first.device;
        if (!FitsModel)
            return;
        AddBuffers(log);
        CanQueue = Buffers >= IDeviceQueue.MinBuffers;
    }

    /// <inheritdoc cref="IDeviceQueue.TryQueue"/>
    public bool TryQueue(ReadOnlySpan<DeviceTransfer> transfers, long ticket, ILogger log)
    {
        IsActive = CanQueue && !_isStopped && FitsModel;
        if (!IsActive)
            return false;
        AddBuffers(log);
        _kernels.Queue(transfers, _device!);
        _tickets ??= new(_device!);
        _tickets.Send(ticket, _device!);
        if (_watcher is null && _simulation != SimulatedGpu.InVirtualTime)
        {
            _watcher = new(Watch) { Name = "dpwa-staging", IsBackground = true };
            _watcher.Start();
        }

        _wake.Set();
        return true;
    }

    /// <summary>Reports the last ticket that has arrived. Returns false if there is no new one.</summary>
    public bool TryReport()
    {
        long arrived = _tickets?.Arrived ?? 0;

        // Each connection numbers its tickets from the start, so a new one may be lower.
        if (arrived == _reported)
            return false;
        _reported = arrived;
        Arrived!(arrived);
        return true;
    }

    /// <summary>Throws the exception that has ended the thread, if there is one.</summary>
    public void ThrowIfFailed() => _failure?.Throw();

    /// <summary>Ends the thread. The buffers stay valid, because the engine may use them until it is closed.</summary>
    public void Stop()
    {
        if (_isStopped)
            return;
        _isStopped = true;
        _wake.Set();
        _watcher?.Join();
    }

    /// <summary>Also frees the buffers, so the engine must be closed, and the device idle.</summary>
    public void Dispose()
    {
        Stop();
        _wake.Dispose();
        _tickets?.Dispose();
        _buffers.ForEach(buffer => buffer.Dispose());
    }

    /// <summary>libtorch rounds pinned memory up to a power of two, so all of that is made usable.</summary>
    private int ChooseBufferBytes()
    {
        long model = _tensors.Sum(tensor => tensor.Info.ByteLength + ParameterLayout.Alignment);
        long part = Math.Max(UsualBytes - SampleBytes, model / IDeviceQueue.MaxBuffers);
        return (int)Math.Min(BitOperations.RoundUpToPowerOf2((ulong)(Math.Min(model, part) + SampleBytes)), MaxBytes);
    }

    private void AddBuffers(ILogger log)
    {
        if (BufferBytes == 0)
            BufferBytes = ChooseBufferBytes();
        try
        {
            while (!_isMemoryShort && Buffers < WantedBuffers)
            {
                _buffers.Add(HostMemory.Allocate(BufferBytes, ScalarType.Byte, isPinned: _device!.type == DeviceType.CUDA));
                _addresses[Buffers] = HostMemory.AddressOf(_buffers[^1]);
                _bufferCount = _buffers.Count;
            }
        }
        catch (ExternalException e)
        {
            _isMemoryShort = true;
            log.CannotPinMemory(e.Message.Split('\n')[0]);
        }
    }

    private void Watch()
    {
        try
        {
            while (!_isStopped)
            {
                if (!TryReport())
                    _wake.WaitOne(_reported == _tickets!.Sent ? Timeout.Infinite : PollMilliseconds);
            }
        }
        catch (Exception e)
        {
            _failure = ExceptionDispatchInfo.Capture(e);
        }
    }
}
