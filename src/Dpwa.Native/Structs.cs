using System.Runtime.CompilerServices;
using Dpwa.Cluster.Launchers;
using Dpwa.Tensors.Selection;
using Dpwa.Transport;

namespace Dpwa.Native;

/// <summary><c>enum dpwa_status</c></summary>
internal enum Status
{
    Ok = 0,
    Pending = 1,
    Tensors = 2,
    Configuration = 3,
    Address = 4,
    Argument = 5,
    State = 6,
    Internal = 7,
}

/// <summary><c>enum dpwa_use</c></summary>
internal enum TensorUse : byte
{
    Own = 0,
    Exchanged = 1,
    Frozen = 2,
}

/// <summary><c>struct dpwa_tensor</c></summary>
internal unsafe struct NativeTensor
{
    public uint Size;
    public int Kind;
    public byte* Name;
    public byte* Type;
    public long* Shape;
    public long* Strides;
    public int Rank;
    public int IsFrozen;
    public nint Data;
    public byte* Problem;
    public int HasOptimizer;

    /// <exception cref="ArgumentException">There is no tensor, or a member is invalid.</exception>
    public static ModelTensor[] ReadAll(NativeTensor* tensors, int count)
    {
        if (tensors is null || count < 1)
            throw new ArgumentException("The model has no tensors.");

        // Structures of a later version may be longer.
        uint size = tensors->Size;
        if (size < sizeof(NativeTensor))
            throw new ArgumentException("The size of the first tensor's structure is not set.");
        var read = new ModelTensor[count];
        for (int i = 0; i < count; i++)
            read[i] = ((NativeTensor*)((byte*)tensors + i * (long)size))->Read(i);
        return read;
    }

    private readonly ModelTensor Read(int index)
    {
        const int maxRank = 64;
        if (Name is null || Type is null || Rank is < 0 or > maxRank || (Shape is null && Rank > 0) || Kind is < 1 or > 5)
            throw new ArgumentException($"Tensor {index} has no name, type, kind or shape.");
        string name = Texts.Read(Name)!;
        long[] shape = [.. new ReadOnlySpan<long>(Shape, Rank)];
        if (shape.Any(dimension => dimension < 0))
            throw new ArgumentException($"Tensor '{name}' has a negative dimension.");
        TensorKind kind = Kind switch
        {
            1 => IsFrozen == 0 ? TensorKind.Parameter : TensorKind.FrozenParameter,
            2 => TensorKind.Statistic,
            3 => TensorKind.Foreign,
            5 => TensorKind.MovingAverage,
            _ => TensorKind.Buffer,
        };
        long[] strides = Strides is null ? RowMajor(shape) : [.. new ReadOnlySpan<long>(Strides, Rank)];
        return new(name, kind, Texts.Read(Type)!, shape, strides, Data)
        {
            FrameworkProblem = Texts.Read(Problem),
            HasOptimizer = HasOptimizer != 0,
        };
    }

    private static long[] RowMajor(long[] shape)
    {
        long[] strides = new long[shape.Length];
        long stride = 1;
        for (int i = shape.Length - 1; i >= 0; i--)
        {
            strides[i] = stride;
            stride = checked(stride * Math.Max(1, shape[i]));
        }

        return strides;
    }
}

/// <summary><c>struct dpwa_options</c></summary>
internal unsafe struct NativeOptions
{
    public uint Size;
    public int IncludeFrozen;
    public byte* Name;
    public byte* Config;
    public byte* Include;
    public byte* Exclude;
    public byte** Environment;
    public int StartsFromFirst;
    public int Ranks;
    public byte* Method;
    public NativeMethod* CustomMethod;

    /// <exception cref="ArgumentException">There is no structure, or its size is too small.</exception>
    public static ref readonly NativeOptions Checked(NativeOptions* options)
    {
        if (options is null || options->Size < sizeof(NativeOptions))
            throw new ArgumentException("The options are missing, or their size is not set.");
        return ref *options;
    }
}

/// <summary><c>struct dpwa_memory</c></summary>
internal unsafe struct TensorMemory
{
    public byte* Data;
    public long Bytes;
}

/// <summary><c>struct dpwa_range</c></summary>
internal readonly record struct NativeRange(long Tensor, long Start, long Bytes, long Action = 0, long Buffer = 0, long Offset = 0);

/// <summary><c>enum dpwa_request</c></summary>
internal enum StagingRequest
{
    Load,
    Store,
    Synchronize,
    Queue,
    Repair,
}

/// <summary><c>enum dpwa_answer</c></summary>
internal enum CallerAnswer
{
    None,
    Done,
    Refused,
}

/// <summary><c>struct dpwa_staging</c></summary>
internal unsafe struct NativeStaging
{
    public uint Size;
    public int Count;
    public TensorMemory* Tensors;
    public delegate* unmanaged<NativeStaging*, void> Copy;
    public void* Context;
    public NativeRange* Ranges;
    public int RangeCount;
    public StagingRequest Request;
    public CallerAnswer Answer;
    public int WantsBuffers;
    public long BufferBytes;
    public byte** Buffers;
    public long Ticket;
}

/// <summary><c>struct dpwa_result</c></summary>
internal unsafe struct NativeResult
{
    public uint Size;
    public int Outcome;
    public int ModelWasReplaced;
    public int Reserved;
    public double Factor;
    public double Clock;
    public double PeerClock;
    public double PeerLoss;
    public double Waited;
    public long Bytes;
    public byte* Peer;
    public byte* Reason;

    /// <exception cref="ArgumentException">There is no structure, or it is shorter than in the first
    /// version.</exception>
    public static void Check(NativeResult* result)
    {
        if (result is null || result->Size < Unsafe.SizeOf<NativeResult>())
            throw new ArgumentException("The result is missing, or its size is not set.");
    }

    public void Set(in UpdateResult result, double clock)
    {
        (Outcome, ModelWasReplaced, Factor, Clock) = ((int)result.Outcome, result.ModelWasReplaced ? 1 : 0, result.Factor, clock);
        (PeerClock, PeerLoss, Waited, Bytes) = (result.PeerClock, result.PeerLoss, result.Waited.TotalSeconds, result.Bytes);
        Peer = Texts.Return(result.Peer);
        Reason = Texts.Return(result.Reason);
    }

    public void Set(in BootstrapResult result)
    {
        UpdateOutcome outcome = result.HasModel ? UpdateOutcome.Averaged : UpdateOutcome.NoPeer;
        double factor = result.HasModel ? 1 : 0;
        var same = new UpdateResult(outcome, result.Peer, factor, result.Clock, 0, result.Bytes, result.Waited) { Reason = result.Reason };
        Set(same, result.Clock);
    }
}
