using Dpwa.Monitoring;
using Dpwa.Tests.Faults.Hostile;
using Dpwa.Tests.Support;
using Dpwa.Transport.Security;

namespace Dpwa.Long.Tests.Runtime;

/// <summary>Runs the tests of clients that misbehave with clients that have a valid certificate.</summary>
public class HostileAuthenticatedClientTests : HostileClientSuite
{
    private static readonly WorkerIdentity Client = Identities.Of("client");

    /// <summary>A client with the key is no attacker just because it has not been upgraded yet.</summary>
    protected override string EventForOtherVersion => nameof(LogMessages.ClientRefused);

    private protected override Task<RawClient> Connect(AttackedWorker worker) => RawClient.Connect(worker.Port, Client);

    protected override DpwaOptions Secure(DpwaOptions options) => options with { ClusterKey = Identities.Source };
}
