using Dpwa.Methods;
using Dpwa.Run.Ending;
using Dpwa.Run.Training;

namespace Dpwa.Hosting;

/// <summary>The parts of a worker that need its model: the method, what it builds on, and the end of the run.</summary>
internal sealed class ModelParts(MethodParts parts)
{
    public MethodParts Parts => parts;

    public IMethod Method { get; } = MethodFactory.Create(parts);

    /// <summary>The end of the current run; null while this worker trains.</summary>
    public RunEnd? End { get; set; }

    /// <summary>Creates the end of a run.</summary>
    public RunEnd NewEnd(RunWatch watch) => new(
        parts.Endpoint,
        parts.Heartbeats,
        watch,
        parts.Replica,
        Method,
        new(parts.Endpoint, parts.Heartbeats, parts.Replica, parts.Transfer, parts.Comparison, parts.Decisions),
        new(parts.Endpoint, parts.Heartbeats, parts.Replica, parts.Transfer, parts.Comparison, parts.Server));
}
