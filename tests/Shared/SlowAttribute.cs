using Xunit.v3;

namespace Dpwa.Tests.Shared;

/// <summary>Takes a test out of the gate. <c>dotnet test -p:Slow=true</c> runs these tests instead of the others.</summary>
[AttributeUsage(AttributeTargets.Method)]
internal sealed class SlowAttribute : Attribute, ITraitAttribute
{
    public IReadOnlyCollection<KeyValuePair<string, string>> GetTraits() => [new("speed", "slow")];
}
