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

    /// <summary>The peer uses a different gossip method.</summary>
    OtherMethod,

    /// <summary>A relay does not serve this run: it does not know the run, cannot read its model, or the run has ended.</summary>
    Refused,
}

/// <summary>A failure and its description.</summary>
/// <param name="Kind">The kind of failure.</param>
/// <param name="Text">A sentence that describes the failure.</param>
internal readonly record struct Failure(FailureKind Kind, string Text)
{
    /// <summary>false for <c>default</c>, which stands for success.</summary>
    public bool Exists => Text is not null;

    /// <summary>The authentication failure, if that is the cause.</summary>
    public IdentityFault Identity { get; init; }

    /// <summary>The reason that one side has given for closing the connection, if that is the cause.</summary>
    public CloseReason CloseReason { get; init; }

    /// <summary>Whether no connection to the peer could be opened, directly or through a relay.</summary>
    public bool IsConnectFailure => Kind is FailureKind.Unreachable or FailureKind.ConnectTimedOut or FailureKind.NoRoute;

    /// <summary>Whether the peer's machine or a relay has answered that nobody listens. In a network outage, nothing answers.</summary>
    public bool IsRefused { get; init; }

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
    public bool IsTransient => (IsAway && Kind != FailureKind.Leaving) || Kind is FailureKind.Busy or FailureKind.Checksum;

    /// <summary>The remedy; empty if <see cref="Text"/> already names it.</summary>
    public string Advice => Kind switch
    {
        FailureKind.Unreachable =>
            "Check that the peer is running and that no firewall blocks its port ('dpwa check' tests this). It is retried automatically",
        FailureKind.Closed => "That process was stopped or has crashed; check its log. It is retried automatically",
        FailureKind.Broken =>
            "The peer's process or the network failed. If this happens again, check its log and the network. It is retried automatically",
        FailureKind.TimedOut => "Check whether the peer hangs, or whether its machine or the network is overloaded",
        FailureKind.Protocol when CloseReason == CloseReason.OtherVersion =>
            "Install the same version of Dpwa on all machines, including the relay's",
        FailureKind.Protocol =>
            "Install the same version of Dpwa on all workers, and check that no other program listens on the peer's port",
        FailureKind.Checksum => "If this happens again, test the memory and the network of that machine",
        FailureKind.NotFinite => "The peer's training has diverged. Check its loss and lower its learning rate",
        FailureKind.BadState =>
            "The peer's training has diverged, or it reports something other than its loss. Check its loss",
        FailureKind.OtherModel => "Use the same model, moving averages, include and exclude patterns, and method in every worker",
        FailureKind.OtherCluster =>
            "Set the same 'cluster' for all workers that train together, and use different ports for different clusters",
        FailureKind.NotAPeer =>
            "Add this worker under 'workers' in the peer's configuration. If it was removed on purpose, stop it",
        FailureKind.WrongWorker => "Use the same configuration for all workers, and check which worker was started at that address",
        FailureKind.NotReady =>
            "This is normal until the peer has taken its first step. If it persists, check that the peer's parameters are finite",
        FailureKind.Leaving => "This is normal if the peer has finished training. Otherwise, restart it, and it will rejoin automatically",
        FailureKind.ConnectTimedOut =>
            "Check that the peer's machine is up and that no firewall drops packets to its port ('dpwa check' tests this). It is retried "
                + "automatically",
        FailureKind.NoRoute =>
            "This is normal if the peer has not joined yet, or if both workers are behind NAT and exchange through a third one",
        FailureKind.NotShared => "Set 'transport: auto' to fall back to TCP where shared memory is unavailable",
        _ => "",
    };

    /// <summary>
    /// true if the failure is expected in a healthy cluster, for example while workers start; otherwise, false.
    /// </summary>
    public bool IsNormal =>
        Kind is FailureKind.NotReady or FailureKind.Busy or FailureKind.Leaving or FailureKind.NothingNewer or FailureKind.NoRoute;

    /// <summary>The failure and its remedy, in one sentence.</summary>
    public string Sentence => Advice.Length == 0 ? Text : $"{Text}. {Advice}";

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

/// <summary>The reason why one side will not serve a connection. The values are part of the protocol, and never change.</summary>
internal enum CloseReason : byte
{
    None = 0,

    /// <summary>The two sides use different versions of the protocol.</summary>
    OtherVersion = 1,

    /// <summary>The relay is still loading the model of the run from its disk.</summary>
    Loading = 2,

    /// <summary>The relay has no run of this name.</summary>
    NoSuchRun = 3,

    /// <summary>The run is complete, so it admits no more machines.</summary>
    Complete = 4,

    /// <summary>The run was stopped for good before it was complete.</summary>
    Stopped = 5,

    /// <summary>The relay has files of the run, but cannot load them.</summary>
    Unreadable = 6,

    /// <summary>The relay can read the weights of the run, but not its progress.</summary>
    OnlyWeights = 7,
}

/// <summary>The reason why a peer could not be authenticated. The values are part of the protocol.</summary>
internal enum IdentityFault : byte
{
    /// <summary>No fault.</summary>
    None = 0,

    /// <summary>The peer sent no certificate.</summary>
    NoCertificate = 1,

    /// <summary>The peer has another key, or its certificate was not signed by the cluster's authority.</summary>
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

    /// <summary>The peer has no key, but the worker that rejects it has one.</summary>
    NotEncrypted = 8,

    /// <summary>The peer has a key, but the worker that rejects it has none.</summary>
    Encrypted = 9,
}
