using System.Numerics.Tensors;
using System.Runtime.InteropServices;
using BenchmarkDotNet.Attributes;
using Dpwa.Tensors.Averaging;

namespace Dpwa.Benchmarks;

/// <summary>
/// Averages models of 4 Mi elements: both forms and each element type, compared with the base class library's own
/// vectorized interpolation.
/// </summary>
public class MixBenchmarks
{
    private const int Elements = 4 << 20;
    private const double Factor = 0.25;

    private Model _mine = null!, _peer = null!;

    [GlobalSetup]
    public void Setup() => Use(ElementType.Float32);

    [GlobalSetup(Target = nameof(Mix_float16))]
    public void SetupHalf() => Use(ElementType.Float16);

    [GlobalSetup(Target = nameof(Mix_bfloat16))]
    public void SetupBFloat16() => Use(ElementType.BFloat16);

    [Benchmark(Baseline = true)]
    public void Plain_blend()
    {
        Span<float> mine = MemoryMarshal.Cast<byte, float>(_mine.Bytes);
        TensorPrimitives.Lerp(mine, MemoryMarshal.Cast<byte, float>(_peer.Bytes), (float)Factor, mine);
    }

    [Benchmark]
    public void Mix_float32() => LiveKernels.Mix(_mine, _mine.Layout.Whole, _peer.Payload, Factor);

    [Benchmark]
    public void Mix_float16() => LiveKernels.Mix(_mine, _mine.Layout.Whole, _peer.Payload, Factor);

    [Benchmark]
    public void Mix_bfloat16() => LiveKernels.Mix(_mine, _mine.Layout.Whole, _peer.Payload, Factor);

    private void Use(ElementType type) => (_mine, _peer) = (new(Elements, type), new(Elements, type));
}
