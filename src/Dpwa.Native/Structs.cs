using Dpwa.Tensors.Selection;

namespace Dpwa.Native;

/// <summary><c>enum dpwa_status</c></summary>
internal enum Status
{
    Ok,
    Pending,
    Configuration,
    Address,
    Argument,
    State,
    Internal,
}

/// <summary><c>enum dpwa_use</c></summary>
internal enum TensorUse : byte
{
    Own = 0,
    Exchanged = 1,
    Frozen = 2,
    OwnBuffer = 3,
}

/// <summary><c>struct dpwa_tensor</c></summary>
internal unsafe struct NativeTensor
{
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
    public static ListedTensor[] ReadAll(NativeTensor* tensors, int count) => tensors is null || count < 1
        ? throw new ArgumentException("The model has no tensors.")
        : [.. Enumerable.Range(0, count).Select(index => tensors[index].Read(index))];

    private readonly ListedTensor Read(int index)
    {
        const int maxRank = 64;
        if (Name is null || Type is null || Rank is < 0 or > maxRank || ((Shape is null || Strides is null) && Rank > 0)
            || Kind is < 1 or > 5)
            throw new ArgumentException($"Tensor {index} has no name, type, kind, shape or strides.");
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
        long[] strides = [.. new ReadOnlySpan<long>(Strides, Rank)];
        return new(name, kind, Texts.Read(Type)!, shape, strides, Data)
        {
            FrameworkProblem = Texts.Read(Problem),
            HasOptimizer = HasOptimizer != 0,
        };
    }
}

/// <summary><c>struct dpwa_options</c></summary>
internal unsafe struct NativeOptions
{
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
    public NativeStaging* Staging;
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
    public TensorMemory* Tensors;
    public delegate* unmanaged<NativeStaging*, void> Copy;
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
internal struct NativeResult(UpdateResult result)
{
    public int Outcome = (int)result.Outcome;
    public int ModelWasReplaced = result.ModelWasReplaced ? 1 : 0;
    public double Factor = result.Factor;
    public long Bytes = result.Bytes;
    public nint Peer = Texts.Return(result.Peer);
    public nint Reason = Texts.Return(result.Reason);
}
