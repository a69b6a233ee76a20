namespace Dpwa.Transport.Wire;

/// <summary>
/// The type of a message. The values are part of the protocol, and the response to a request has the next value. The fields are defined
/// by the <see cref="IMessage"/> of the same name, if there are any.
/// </summary>
internal enum MessageType : byte
{
    /// <summary>Requests the receiver's published parameters, which are the body of the response.</summary>
    Fetch = 1,
    Snapshot = 2,

    /// <summary>Refuses any request, with a <see cref="RefusalReason"/>.</summary>
    Refusal = 3,

    /// <summary>Requests the layout of the receiver's model, which is the body of the response.</summary>
    LayoutRequest = 4,
    Layout = 5,

    /// <summary>Says that the sender shuts down, with its last record. It is not a request.</summary>
    Goodbye = 6,

    /// <summary>Asks for the progress of the receiver's model.</summary>
    Ping = 7,
    Pong = 8,

    /// <summary>Requests shared memory. After the response, both sides exchange the tickets with which they open it.</summary>
    MapRequest = 9,
    Map = 10,

    /// <summary>Offers a swap of models. After the response, both sides send their parameters at the same time.</summary>
    Offer = 11,
    Acceptance = 12,

    /// <summary>Carries the sender's record. It is not a request, and may be sent whenever the sender has no call in progress.</summary>
    Heartbeat = 13,

    /// <summary>Turns a new connection into a stream. After the response, it carries only frames and their receipts.</summary>
    StreamRequest = 14,
    Stream = 15,

    /// <summary>A heartbeat that answers one, and needs no answer itself.</summary>
    HeartbeatReply = 16,

    /// <summary>Requests the receiver's status, which is the body of the response, as JSON.</summary>
    StatusRequest = 17,
    Status = 18,

    /// <summary>Asks the receiver to accept a circuit at the sender, which is a peer relay.</summary>
    CallBackRequest = 19,
    CallBack = 20,

    /// <summary>Offers the addresses that the sender knows. After the response, its list follows, and then the receiver's.</summary>
    AddressRequest = 21,
    Addresses = 22,

    /// <summary>Acquires or renews the lease of a rank.</summary>
    RankRequest = 23,
    Rank = 24,

    /// <summary>Asks a relay for a connection to another worker. After the response, this connection leads to that worker.</summary>
    CircuitRequest = 25,
    Circuit = 26,

    /// <summary>Asks a relay whether workers call the sender.</summary>
    CallsRequest = 27,
    Calls = 28,

    /// <summary>Asks whoever listens at an address for its name.</summary>
    GreetingRequest = 29,
    Greeting = 30,

    /// <summary>Gives a relay a record with the state of the main process's checkpoints.</summary>
    MainStateRequest = 31,
    MainState = 32,

    /// <summary>Asks for the description of the receiver's last model, by which the saver judges it.</summary>
    ProfileRequest = 33,
    Profile = 34,

    /// <summary>Requests blocks of the receiver's last model or of its residual, which are the body of the response.</summary>
    BlocksRequest = 35,
    Blocks = 36,

    /// <summary>Requests the description of the receiver's model and run, which is the body of the response.</summary>
    ManifestRequest = 37,
    Manifest = 38,

    /// <summary>Carries the fingerprints of the sender's experiment. The response has those of the receiver.</summary>
    ExperimentRequest = 39,
    Experiment = 40,

    /// <summary>Asks a relay for the list of its runs, which is the body of the response.</summary>
    RunsRequest = 41,
    Runs = 42,

    /// <summary>Requests the machines of a run, which are the body of the response. It may order some of them to stop.</summary>
    RosterRequest = 43,
    Roster = 44,
}

/// <summary>Extensions of <see cref="MessageType"/>.</summary>
internal static class MessageTypes
{
    /// <summary>Returns true if a message expects a response.</summary>
    public static bool IsRequest(this MessageType type) =>
        type is MessageType.Fetch or MessageType.LayoutRequest or MessageType.Ping or MessageType.MapRequest or MessageType.Offer
            or MessageType.StreamRequest or MessageType.StatusRequest or MessageType.CallBackRequest or MessageType.AddressRequest
            or MessageType.RankRequest or MessageType.CircuitRequest or MessageType.CallsRequest or MessageType.GreetingRequest
            or MessageType.MainStateRequest or MessageType.ProfileRequest or MessageType.BlocksRequest or MessageType.ManifestRequest
            or MessageType.ExperimentRequest or MessageType.RunsRequest or MessageType.RosterRequest;

    /// <summary>Returns true if a message is a request of a later version. New requests have odd values.</summary>
    public static bool IsUnknownRequest(this MessageType type) => (byte)type % 2 == 1 && !Enum.IsDefined(type);

    /// <summary>Returns true if a message is neither a request nor a response.</summary>
    public static bool IsNotice(this MessageType type) =>
        type is MessageType.Heartbeat or MessageType.HeartbeatReply or MessageType.Goodbye;

    /// <summary>Returns true if a request is for whoever listens at an address, even if that is not the expected worker.</summary>
    public static bool IsForAnyone(this MessageType type) =>
        type is MessageType.GreetingRequest or MessageType.RankRequest or MessageType.RunsRequest or MessageType.RosterRequest;

    /// <summary>Returns true if a body follows a message.</summary>
    public static bool HasBody(this MessageType type) =>
        type is MessageType.Snapshot or MessageType.Layout or MessageType.Status or MessageType.Blocks or MessageType.Manifest
            or MessageType.Runs or MessageType.Roster;

    /// <summary>Returns true if a message is a valid response to a request.</summary>
    public static bool Answers(this MessageType type, MessageType request) => type == MessageType.Refusal || type == request + 1;
}

/// <summary>The reason for a refusal. The values are part of the protocol.</summary>
internal enum RefusalReason : byte
{
    None = 0,

    /// <summary>Nothing has been published yet.</summary>
    NotReady = 1,

    OtherModel = 2,

    OtherCluster = 3,

    /// <summary>The message is for another worker.</summary>
    WrongWorker = 4,

    Busy = 5,

    Unsupported = 6,

    Leaving = 7,

    /// <summary>The worker's snapshots are not in shared memory, or have too many readers.</summary>
    NotShared = 8,

    /// <summary>
    /// The other side could not be authenticated because of <see cref="Envelope.Fault"/>. The connection is closed.
    /// </summary>
    NotAuthenticated = 9,

    /// <summary>The sender's address list is the same as the receiver's.</summary>
    NothingNewer = 10,

    /// <summary>One of the two workers has just loaded weights, and the other has not.</summary>
    Isolated = 11,

    /// <summary>The two workers belong to different runs. The run header of the refusal tells how.</summary>
    OtherRun = 12,

    /// <summary>The sender belongs to the cluster, but is not a peer of the receiver.</summary>
    NotAPeer = 13,

    /// <summary>The two workers have plans with different terms.</summary>
    OtherTerms = 14,

    /// <summary>The request belongs to a method that the receiver does not use.</summary>
    OtherMethod = 15,

    /// <summary>The two workers have compared their experiments, and found them incompatible.</summary>
    OtherExperiment = 16,
}
