using Dpwa.Methods;
using Dpwa.Run.Ending;
using Dpwa.Run.Training;

namespace Dpwa.Hosting;

/// <summary>The parts of a worker that need its model: the method, what it builds on, and the end of the run.</summary>
internal sealed class ModelParts(MethodParts parts)
{
    public MethodParts Parts => parts;

    public IMethod Method { get; } = MethodFactory.Create(parts);

    public ModelSupply Supply { get; } = new(parts);

    /// <summary>The end of the current run; null while this worker trains.</summary>
    public RunEnd? End { get; set; }

    /// <summary>Creates the end of a run.</summary>
    public RunEnd NewEnd(RunWatch watch, EndRequest request)
    {
        var own = new OwnContribution(parts.Replica, Method.Residual);
        var reachability = new Reachability(parts.Context, parts.Transport, parts.Heartbeats);
        var judge = new ProfileJudge(parts.Context, parts.Replica, parts.Comparison, parts.Decisions);
        var collector = new MergeCollector(parts.Context, parts.Transport, parts.Heartbeats, parts.Replica, parts.Transfer, judge, own);
        var seals = new SealTransfer(
            parts.Context, parts.Transport, parts.Heartbeats, parts.Replica, parts.Transfer, parts.Comparison, parts.Server, reachability);
        return new(parts.Context, parts.Heartbeats, watch, parts.Replica, Method, own, collector, seals, reachability, request);
    }
}
