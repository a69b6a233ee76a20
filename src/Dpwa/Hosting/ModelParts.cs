using Dpwa.Methods;

namespace Dpwa.Hosting;

/// <summary>Wires the parts of a worker that need its model, and that peers can ask for: the method and what it builds on.</summary>
internal sealed class ModelParts(MethodParts parts, RunSessions sessions)
{
    public MethodParts Parts => parts;

    public MethodSelection Methods { get; } =
        new(parts.Heartbeats.Identity, MethodFactory.CreateOrPropose(parts), isSparse => MethodFactory.Create(parts, isSparse));

    /// <inheritdoc cref="MethodSelection.Method"/>
    public IMethod Method => Methods.Method;

    /// <inheritdoc cref="MethodSelection.Running"/>
    public IMethod? Running => Methods.Running;

    public ModelSupply Supply { get; } =
        new(parts.Context, parts.Transport, parts.Heartbeats, parts.Replica, parts.Live, parts.Entry, sessions);
}
