using Dpwa.Methods;

namespace Dpwa.Hosting;

/// <summary>Wires the parts of a worker that need its model, and that peers can ask for: the method and what it builds on.</summary>
internal sealed class BoundParts(MethodParts parts, SessionSequence sessions)
{
    public MethodParts Parts => parts;

    public IMethod Method { get; } = MethodFactory.Create(parts);

    public RelaySupply Supply { get; } =
        new(parts.Context, parts.Transport, parts.Heartbeats, parts.Replica, parts.Live, parts.Handover, sessions);
}
