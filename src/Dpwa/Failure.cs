namespace Dpwa;

/// <summary>The reason why an exchange with a peer failed or a connection was closed.</summary>
public enum FailureKind
{
    /// <summary>No failure.</summary>
    None,

    /// <summary>The connection to the peer failed.</summary>
    Unreachable,

    /// <summary>The peer closed or reset the connection.</summary>
    Closed,

    /// <summary>The connection ended in the middle of a message.</summary>
    Broken,

    /// <summary>The peer sent or accepted too little data within the timeout.</summary>
    TimedOut,

    /// <summary>The peer sent a message that violates the protocol or was not requested.</summary>
    Protocol,

    /// <summary>The data was damaged in transit.</summary>
    Checksum,

    /// <summary>The parameters contain a NaN or an infinity.</summary>
    NotFinite,

    /// <summary>The peer's clock, loss or weight is invalid.</summary>
    BadState,

    /// <summary>The peer trains a different model.</summary>
    OtherModel,

    /// <summary>The peer belongs to a different cluster.</summary>
    OtherCluster,

    /// <summary>A different worker listens on the peer's address.</summary>
    WrongWorker,

    /// <summary>The peer has not published any parameters yet.</summary>
    NotReady,

    /// <summary>The peer is already serving its maximum number of workers.</summary>
    Busy,

    /// <summary>The peer has shut down.</summary>
    Leaving,

    /// <summary>
    /// The peer's parameters cannot be read through shared memory, and the configuration does not allow TCP.
    /// </summary>
    NotShared,

    /// <summary>One side could not authenticate the other. <see cref="Failure.Identity"/> has the details.</summary>
    NotAuthenticated,

    /// <summary>The peer neither accepted nor refused a connection within the timeout.</summary>
    ConnectTimedOut,

    /// <summary>The peer has no newer model or information than this worker.</summary>
    NothingNewer,

    /// <summary>The peer does not know this worker, or has removed it.</summary>
    NotAPeer,

    /// <summary>
    /// Neither worker has connected to the other. Either the peer has not joined yet, or both are behind NAT and share
    /// their progress through other workers.
    /// </summary>
    NoRoute,

    /// <summary>
    /// The peer belongs to a different run, or its training loop has different settings, such as the number of epochs.
    /// </summary>
    OtherRun,
}

/// <summary>A failure and its description.</summary>
/// <param name="Kind">The kind of failure.</param>
/// <param name="Text">A sentence that describes the failure.</param>
internal readonly record struct Failure(FailureKind Kind, string Text)
{
    /// <summary>The authentication failure, if that is the cause.</summary>
    public IdentityFault Identity { get; init; }

    /// <summary>
    /// true if the peer did not respond at all; otherwise, false. Only the first failure of a peer that is down is
    /// worth a log message.
    /// </summary>
    public bool IsAway =>
        Kind
            is FailureKind.Unreachable
                or FailureKind.Closed
                or FailureKind.Broken
                or FailureKind.TimedOut
                or FailureKind.ConnectTimedOut
                or FailureKind.NoRoute
                or FailureKind.Leaving;

    /// <summary>true if the failure may be transient, so that the transfer should be retried; otherwise, false.</summary>
    public bool MayPass => (IsAway && Kind != FailureKind.Leaving) || Kind is FailureKind.Busy or FailureKind.Checksum;

    /// <summary>The remedy; empty if <see cref="Text"/> already names it.</summary>
    public string Advice => Kind switch
    {
        FailureKind.Unreachable =>
            "check that it is running and that no firewall blocks its port ('dpwa check' tests the connection); it is retried "
                + "automatically",
        FailureKind.Closed => "it was stopped or has crashed: see its log; it is retried automatically",
        FailureKind.Broken =>
            "its process or the network failed: if it happens again, see its log and check the network; it is retried automatically",
        FailureKind.TimedOut =>
            "check whether it hangs, or its machine or the network is overloaded ('dpwa check' measures it); if it is only slow, raise "
                + "'timeout_ms'",
        FailureKind.Protocol => "install the same version of Dpwa on all workers, and check that no other program listens on its port",
        FailureKind.Checksum => "if it happens again, test the memory and the network of that machine",
        FailureKind.NotFinite => "its training has diverged: check its loss and lower its learning rate",
        FailureKind.BadState => "its training has diverged, or it passes something other than the loss to UpdateSend: check its loss",
        FailureKind.OtherModel => "build the same model, with the same filters and the same method, in every worker",
        FailureKind.OtherCluster =>
            "give all workers of one cluster the same 'cluster', and workers of different clusters different ports",
        FailureKind.NotAPeer =>
            "add this worker under 'workers' in the peer's configuration, or with AddPeer; if it was removed on purpose, stop it",
        FailureKind.WrongWorker => "use the same configuration for all workers, and check which one was started there",
        FailureKind.NotReady =>
            "this is normal if it has just started: it publishes with its first UpdateSend; otherwise, check whether its parameters "
                + "are finite",
        FailureKind.Leaving => "this is normal if its training has ended; otherwise, restart it, and it is retried automatically",
        FailureKind.ConnectTimedOut =>
            "check that its machine is running and that no firewall drops packets to its port ('dpwa check' tests the connection); it "
                + "is retried automatically",
        FailureKind.NoRoute => "this is normal if it has not joined yet, or if both are behind a router and exchange with a third worker",
        FailureKind.NotShared => "use 'transport: auto' to fall back to TCP where shared memory is unavailable",
        _ => "",
    };

    /// <summary>
    /// true if the failure is expected in a healthy cluster, for example while workers start; otherwise, false.
    /// </summary>
    public bool IsNormal =>
        Kind is FailureKind.NotReady or FailureKind.Busy or FailureKind.Leaving or FailureKind.NothingNewer or FailureKind.NoRoute;

    /// <summary>The failure and its remedy, in one sentence.</summary>
    public string Sentence => Advice.Length == 0 ? Text : $"{Text}; {Advice}";

    /// <summary>true if the peer sent data that a healthy worker never sends; otherwise, false.</summary>
    public bool IsBadPayload => Kind is FailureKind.Protocol or FailureKind.Checksum or FailureKind.NotFinite or FailureKind.BadState;

    /// <summary>The outcome of <c>UpdateWait</c> if this was the last attempt.</summary>
    public UpdateOutcome Outcome => Kind switch
    {
        FailureKind.TimedOut or FailureKind.ConnectTimedOut => UpdateOutcome.TimedOut,
        FailureKind.Unreachable => UpdateOutcome.Unreachable,
        FailureKind.None or FailureKind.NotReady or FailureKind.Busy or FailureKind.Leaving or FailureKind.NoRoute => UpdateOutcome.NoPeer,
        _ => UpdateOutcome.Rejected,
    };
}

/// <summary>The reason why a peer could not be authenticated. The values are part of the protocol.</summary>
internal enum IdentityFault : uint
{
    /// <summary>No fault.</summary>
    None = 0,

    /// <summary>The peer sent no certificate.</summary>
    NoCertificate = 1,

    /// <summary>The certificate was not signed by the cluster's authority.</summary>
    OtherAuthority = 2,

    /// <summary>The certificate, or that of its authority, has expired.</summary>
    Expired = 3,

    /// <summary>The certificate, or that of its authority, is not valid yet.</summary>
    NotYetValid = 4,

    /// <summary>The certificate belongs to a different worker than expected.</summary>
    OtherName = 5,

    /// <summary>The certificate is not valid for this use or does not contain a worker's name.</summary>
    OtherUse = 6,

    /// <summary>The sender's name in a message differs from the name in the certificate.</summary>
    OtherSender = 7,

    /// <summary>The peer does not encrypt, but the worker that rejects it does.</summary>
    NotEncrypted = 8,

    /// <summary>The peer encrypts, but the worker that rejects it does not.</summary>
    Encrypted = 9,
}
