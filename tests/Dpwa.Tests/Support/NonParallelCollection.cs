namespace Dpwa.Tests.Support;

/// <summary>Tests that measure the whole process, so no other test may run at the same time.</summary>
[CollectionDefinition(Name, DisableParallelization = true)]
public sealed class NonParallelCollection
{
    public const string Name = "alone";
}
