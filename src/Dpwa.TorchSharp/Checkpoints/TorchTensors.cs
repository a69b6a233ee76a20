using System.Buffers.Binary;
using Dpwa.Checkpoints;
using Dpwa.Tensors.Selection;
using Dpwa.TorchSharp.Binding;
using TorchSharp;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Checkpoints;

/// <summary>Tensors of torch in a checkpoint.</summary>
/// <remarks>
/// The checkpoint format knows nothing of TorchSharp. So <see cref="TorchCheckpoint"/> passes each tensor as a
/// <see cref="LiveTensor"/>: a description, a function that supplies the bytes to save, and a function that receives the
/// loaded bytes. Both functions use a temporary copy if the tensor is not contiguous in host memory.
/// </remarks>
internal static class TorchTensors
{
    /// <summary>
    /// Returns a tensor under a name. It is loaded in place: the tensor object and its memory stay the same, so existing
    /// bindings stay valid.
    /// </summary>
    /// <exception cref="ArgumentException">The tensor cannot be stored.</exception>
    public static LiveTensor Named(string name, Tensor tensor) => new(
        Describe(name, tensor),
        copy =>
        {
            using DisposeScope scope = NewDisposeScope();
            using IDisposable noGradients = no_grad();
            CopyHost(tensor.detach().cpu().contiguous(), copy);
        },
        copy =>
        {
            using DisposeScope scope = NewDisposeScope();
            using IDisposable noGradients = no_grad();
            bool isDirect = tensor.device_type == DeviceType.CPU && tensor.is_contiguous();
            Tensor host = isDirect ? tensor : empty(tensor.shape, tensor.dtype, CPU);
            CopyHost(host, copy);
            if (!isDirect)
                tensor.detach().copy_(host);
        });

    /// <summary>Returns all parameters and buffers of a model, with their <c>state_dict()</c> names.</summary>
    /// <exception cref="ArgumentException">A tensor cannot be stored, or has a reserved name.</exception>
    public static IEnumerable<LiveTensor> Of(nn.Module net)
    {
        Dictionary<string, Tensor> tensors = net.state_dict();
        if (tensors.Keys.FirstOrDefault(name => name.StartsWith(CheckpointFile.Reserved, StringComparison.Ordinal)) is { } reserved)
        {
            throw new ArgumentException($"The model has a tensor '{reserved}'; names that begin with '{CheckpointFile.Reserved}' are "
                + "reserved in checkpoints. Rename the module.", nameof(net));
        }

        return tensors.Select(tensor => Named(tensor.Key, tensor.Value));
    }

    /// <summary>
    /// Returns the state of torch's default generator, which dropout and random batches on the CPU use. TorchSharp has no
    /// access to the generators of GPUs.
    /// </summary>
    public static LiveTensor Random()
    {
        using Tensor present = random.get_rng_state();
        return new(
            Describe(WeightsFile.RandomState, present),
            copy =>
            {
                using Tensor state = random.get_rng_state();
                CopyHost(state, copy);
            },
            copy =>
            {
                using Tensor state = random.get_rng_state();
                CopyHost(state, copy);
                random.set_rng_state(state);
            });
    }

    /// <summary>
    /// Rejects a file with an invalid random state. Torch ends the process if it rejects one, and accepts some that make
    /// the Mersenne Twister read beyond its 624 numbers.
    /// </summary>
    public static void CheckRandom(CheckpointFile file)
    {
        // The state starts with: u64 seed; i32 left (one more than the numbers left); i32 seeded; u64 next (index of the
        // next number).
        const int numbers = 624;
        Span<byte> start = stackalloc byte[24];
        if (file.Tensors.FirstOrDefault(tensor => tensor.Name == WeightsFile.RandomState) is not { } stored
            || stored.ByteLength < start.Length)
            return;
        file.ReadStart(stored, start);
        int left = BinaryPrimitives.ReadInt32LittleEndian(start[8..]);
        bool isSeeded = BinaryPrimitives.ReadInt32LittleEndian(start[12..]) == 1;
        ulong next = BinaryPrimitives.ReadUInt64LittleEndian(start[16..]);
        bool staysInBounds = left is >= 1 and <= numbers && next <= (ulong)(numbers + 1 - left);
        if (!isSeeded || !staysInBounds)
            file.Refuse("its random state is invalid");
    }

    private static StoredTensor Describe(string name, Tensor tensor) =>
        StoredTensor.Of(ModuleTensors.Describe(name, tensor, TensorKind.Buffer));

    /// <summary>Passes the elements of a contiguous tensor in host memory.</summary>
    private static void CopyHost(Tensor host, CopyElements copy)
    {
        long length = host.NumberOfElements * host.ElementSize;
        LiveTensor.Copy(length == 0 ? 0 : HostMemory.AddressOf(host), length, copy);
        GC.KeepAlive(host);
    }
}
