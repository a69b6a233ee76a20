using System.Runtime.CompilerServices;
using Dpwa.Tests.Hosting;

namespace Dpwa.Tests.Support;

/// <summary>
/// Gives the thread pool enough threads for tests that run trainers on it, which wait for each other. Otherwise, the
/// pool would add only one thread every half second, and workers would seem slow. In production, each trainer has its
/// own process.
/// </summary>
internal static class PoolThreads
{
    private const int Enough = 32;

    [ModuleInitializer]
    internal static void Provide()
    {
        // The one-core tests must work with the threads that the pool provides.
        if (Environment.GetEnvironmentVariable(OneCoreTests.Marker) is not null)
            return;
        ThreadPool.GetMinThreads(out int workers, out int completions);
        ThreadPool.SetMinThreads(Math.Max(workers, Enough), completions);
    }
}
