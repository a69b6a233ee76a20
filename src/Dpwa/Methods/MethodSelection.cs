using Dpwa.Membership;

namespace Dpwa.Methods;

/// <summary>Holds a worker's method. With <c>method: auto</c>, the workers vote on it until this one first needs it.</summary>
/// <param name="identity">Counts the votes.</param>
/// <param name="configured">The method if the options determine it; otherwise, null.</param>
/// <param name="create">Creates sparse gossip if its argument is true, and otherwise AD-PSGD.</param>
internal sealed class MethodSelection(RunIdentity identity, IMethod? configured, Func<bool, IMethod> create)
{
    private volatile IMethod? _method = configured;

    /// <summary>The method, for the training thread. The first use fixes it.</summary>
    public IMethod Method => _method ??= create(identity.Header.Method.IsSparse);

    /// <summary>The method, for any thread; null until it is fixed.</summary>
    public IMethod? Running => _method;
}
