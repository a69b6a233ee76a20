using Dpwa.Tensors.Selection;
using Dpwa.Tensors.Staging;
using TorchSharp;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Binding;

/// <summary>Queues the kernels and copies for the transfers of a step. None of them waits for the device.</summary>
/// <remarks>
/// A launch costs the training thread far more than the device, so each <i>run</i> of similar transfers that are adjacent in a host
/// buffer crosses in one copy.
/// </remarks>
/// <param name="selection">Finds the tensor of a range.</param>
/// <param name="tensors">The live tensors, which must be on the device and have their exchanged types.</param>
/// <param name="buffers">The addresses of the host buffers.</param>
internal sealed class TransferKernels(TensorSelection selection, ExchangedTensor[] tensors, nint[] buffers)
{
    public void Queue(ReadOnlySpan<DeviceTransfer> transfers, Device device)
    {
        using DisposeScope scope = NewDisposeScope();
        using IDisposable noGradients = no_grad();
        List<(Tensor Host, Tensor Values)> reads = [];
        while (!transfers.IsEmpty)
        {
            int count = 1;
            while (count < transfers.Length && Continues(transfers[count - 1], transfers[count]))
                count++;
            ReadOnlySpan<DeviceTransfer> run = transfers[..count];
            transfers = transfers[count..];
            if (run[0].Action == TransferAction.Read)
                reads.Add((InBuffer(run, TypeOf(run[0])), Gather(run, device)));
            else if (run[0].Action == TransferAction.Update)
                Update(run, device);
            else
                Add(run, device);
        }

        // The reads cross last, because their buffer may have held changes.
        foreach ((Tensor host, Tensor values) in reads)
            host.copy_(values, nonBlocking: true);
    }

    private static bool IsAddition(DeviceTransfer transfer) => transfer.Action is TransferAction.Add or TransferAction.AddToVariance;

    private static int EndOf(DeviceTransfer transfer) => transfer.Offset + transfer.Range.Length;

    private static void Scatter(Tensor live, Tensor indices, Tensor values)
    {
        if (values.dtype != live.dtype)
            values = values.to(live.dtype);

        // TorchSharp lacks put_, so a tensor without a flat view is changed in a copy.
        Tensor flat = live.reshape(-1).index_copy_(0, indices, values);
        if (!live.is_contiguous())
            live.copy_(flat.view(live.shape));
    }

    private bool Continues(DeviceTransfer last, DeviceTransfer next)
    {
        bool isSimilar = last.Action == next.Action || (IsAddition(last) && IsAddition(next));
        if (!isSimilar || last.Buffer != next.Buffer)
            return false;
        int gap = next.Offset - EndOf(last);
        if (next.Action == TransferAction.Update)
            return gap == 0;
        return gap is >= 0 and < ParameterLayout.Alignment && TypeOf(last) == TypeOf(next);
    }

    private ScalarType TypeOf(DeviceTransfer transfer) => tensors[selection.Segment(transfer.Range.Tensor).Tensor].Type;

    /// <summary>Returns the tensor of a transfer, and the element at which its range starts.</summary>
    private (Tensor Live, long Start) Find(DeviceTransfer transfer)
    {
        (int index, long offset, _) = selection.Segment(transfer.Range.Tensor);
        return (tensors[index].Tensor, (offset + transfer.Range.Start) / tensors[index].Type.ElementSize());
    }

    private Tensor InBuffer(ReadOnlySpan<DeviceTransfer> run, ScalarType type) =>
        HostMemory.View(buffers[run[0].Buffer] + run[0].Offset, EndOf(run[^1]) - run[0].Offset, type);

    private Tensor Upload(ReadOnlySpan<DeviceTransfer> run, ScalarType type, Device device) =>
        InBuffer(run, type).to(device, copy: true, non_blocking: true);

    /// <summary>Returns a copy of the ranges on the device, laid out as in the host buffer.</summary>
    private Tensor Gather(ReadOnlySpan<DeviceTransfer> run, Device device)
    {
        ScalarType type = TypeOf(run[0]);
        int size = type.ElementSize();
        List<Tensor> parts = [];
        int end = run[0].Offset;
        foreach (DeviceTransfer transfer in run)
        {
            if (transfer.Offset > end)
                parts.Add(empty([(transfer.Offset - end) / size], type, device));
            (Tensor live, long start) = Find(transfer);
            foreach (Tensor view in RowMajor.Views(live, start, transfer.Range.Length / size))
                parts.Add(view.dim() == 1 ? view : view.reshape(-1));
            end = EndOf(transfer);
        }

        // TorchSharp's cat returns a single tensor without copying it.
        return parts is [var only] ? only.clone() : cat(parts);
    }

    private void Add(ReadOnlySpan<DeviceTransfer> run, Device device)
    {
        ScalarType type = TypeOf(run[0]);
        int size = type.ElementSize();
        Tensor uploaded = Upload(run, type, device);
        foreach (DeviceTransfer transfer in run)
        {
            (Tensor tensor, long start) = Find(transfer);
            Tensor packed = uploaded.narrow(0, (transfer.Offset - run[0].Offset) / size, transfer.Range.Length / size);
            foreach ((Tensor live, Tensor addend) in RowMajor.Pairs(tensor, start, packed))
                live.add_(transfer.Action == TransferAction.AddToVariance ? addend.maximum(live * -0.5) : addend);
        }
    }

    /// <summary>Applies <see cref="IndexUpdate"/>s with two kernels for each tensor, and a few for all.</summary>
    private void Update(ReadOnlySpan<DeviceTransfer> run, Device device)
    {
        long[] counts = new long[run.Length];
        for (int i = 0; i < run.Length; i++)
            counts[i] = run[i].Range.Length / IndexUpdate.Size;

        // TorchSharp cannot reinterpret memory on a device, so the entries cross once as integers and once as floats.
        Tensor[] indices = Upload(run, ScalarType.Int32, device).view(-1, 3).select(1, 0).to(ScalarType.Int64).split(counts);
        Tensor entries = Upload(run, ScalarType.Float32, device).view(-1, 3);
        var taken = new Tensor[run.Length];
        for (int i = 0; i < run.Length; i++)
        {
            (Tensor live, long start) = Find(run[i]);
            if (start > 0)
                indices[i].add_(start);
            taken[i] = live.take(indices[i]);
        }

        Tensor old = cat(taken);
        Tensor[] values = (old * entries.select(1, 1) + entries.select(1, 2)).to(old.dtype).split(counts);
        for (int i = 0; i < run.Length; i++)
            Scatter(Find(run[i]).Live, indices[i], values[i]);
    }
}
