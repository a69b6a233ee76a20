namespace Dpwa.Native;

/// <summary><c>enum dpwa_event</c></summary>
internal enum MethodEvent
{
    Reset,
    Visit,
    Receive,
}

/// <summary><c>enum dpwa_recipients</c></summary>
internal enum Recipients
{
    All,
    One,
    Named,
}

/// <summary><c>struct dpwa_call</c></summary>
internal unsafe struct NativeCall
{
    public MethodEvent Event;
    public int Index;
    public int Length;
    public int Workers;
    public int Rank;
    public int Steps;
    public int Bytes;
    public double Budget;
    public long Seed;
    public byte* Tensor;
    public byte* Peer;
    public void* Data;
}

/// <summary><c>struct dpwa_method</c></summary>
internal unsafe struct NativeMethod
{
    public int VisitInterval;
    public int RequiresCommonModel;
    public CallerAnswer Answer;
    public byte* Name;
    public delegate* unmanaged<NativeMethod*, void> Call;
    public long Instance;
    public NativeCall Current;
}
