using Dpwa.FinalMerge;
using Dpwa.Methods;
using Dpwa.Training;

namespace Dpwa.Hosting;

/// <summary>The parts of a worker that need its model: the method, what it builds on, and the end of the run.</summary>
internal sealed class ModelParts(MethodParts parts)
{
    private volatile IMethod? _method = MethodFactory.CreateOrPropose(parts);

    public MethodParts Parts => parts;

    /// <summary>The method, for the training thread. With <c>method: auto</c>, the first use fixes it.</summary>
    public IMethod Method => _method ??= MethodFactory.Create(parts, parts.Heartbeats.Header.Method.IsSparse);

    /// <summary>The method, for any thread; null until it is fixed.</summary>
    public IMethod? Running => _method;

    public ModelSupply Supply { get; } = new(parts);

    /// <summary>The end of the current run; null while this worker trains.</summary>
    public RunEnd? End { get; set; }

    /// <summary>Creates the end of a run.</summary>
    public RunEnd NewEnd(RunWatch watch, EndRequest request)
    {
        var own = new OwnContribution(parts.Replica, Method.Residual);
        var judge = new ProfileJudge(parts.Context, parts.Replica, parts.Comparison, parts.Decisions);
        var average = new FinalAverage(parts.Context, parts.Transport, parts.Heartbeats, parts.Replica, parts.Transfer, judge, own);
        var download = new FinalDownload(parts.Context, parts.Transport, parts.Heartbeats, parts.Transfer, parts.Comparison);
        return new(parts.Context, parts.Heartbeats, watch, parts.History, Method, own, average, download, request);
    }
}
