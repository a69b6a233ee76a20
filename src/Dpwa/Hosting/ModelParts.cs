using Dpwa.Methods;

namespace Dpwa.Hosting;

/// <summary>Wires the parts of a worker that need its model, and that peers can ask for: the method and what it builds on.</summary>
internal sealed class ModelParts(MethodParts parts, RunSessions sessions)
{
    public MethodParts Parts => parts;

    public IMethod Method { get; } = MethodFactory.Create(parts);

    public ModelSupply Supply { get; } =
        new(parts.Context, parts.Transport, parts.Heartbeats, parts.Replica, parts.Live, parts.Entry, sessions);
}
