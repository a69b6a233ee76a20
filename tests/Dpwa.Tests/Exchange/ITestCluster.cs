namespace Dpwa.Tests.Exchange;

/// <summary>
/// A small cluster that a test controls, over a real transport or in virtual time. Node <c>i</c> is named
/// <c>w{i+1}</c>, and its model is filled with <c>i</c>.
/// </summary>
public interface ITestCluster : IAsyncDisposable
{
    float[] Values(int node);
    void SetValues(int node, float[] values);
    void Send(int node, double loss = 1);
    Task<UpdateResult> Wait(int node, double loss = 1);
    double Clock(int node);
    IReadOnlyList<PeerStatus> Peers(int node);

    /// <summary>Kills a node, as <c>kill -9</c> does.</summary>
    void Kill(int node);

    /// <summary>Restarts a killed node as a new incarnation.</summary>
    Task Restart(int node);

    /// <summary>Suspends a node, as SIGSTOP does.</summary>
    void Freeze(int node);

    /// <summary>Resumes a suspended node.</summary>
    void Thaw(int node);

    /// <summary>Shuts a node down. Completes when all other nodes have received its goodbye.</summary>
    Task Leave(int node);

    /// <summary>Advances time while nothing is in progress.</summary>
    void Pass(TimeSpan time);

    /// <summary>Checks that no snapshot stays leased after all activity has ended.</summary>
    Task NothingIsLeased();
}
