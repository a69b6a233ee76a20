namespace Dpwa.TorchSharp.Tests.Examples;

/// <summary>
/// Tests that do not run in parallel, because torch has one random state and one count of tensors for the whole
/// process.
/// </summary>
[CollectionDefinition(nameof(VisionCollection), DisableParallelization = true)]
public sealed class VisionCollection;
