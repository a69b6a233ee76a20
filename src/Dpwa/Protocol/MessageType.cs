namespace Dpwa.Protocol;

/// <summary>The type of a message. The values are part of the protocol.</summary>
internal enum MessageType : byte
{
    /// <summary>Requests the receiver's published parameters. No body.</summary>
    Fetch = 1,

    /// <summary>Answers <see cref="Fetch"/> with the published parameters, in the sender's layout.</summary>
    Snapshot = 2,

    /// <summary>Refuses a request, with a <see cref="RefusalReason"/>. No body.</summary>
    Refusal = 3,

    /// <summary>Requests the receiver's layout. No body.</summary>
    LayoutRequest = 4,

    /// <summary>Answers <see cref="LayoutRequest"/> with the result of <see cref="ParameterLayout.Encode"/>.</summary>
    Layout = 5,

    /// <summary>Says that the sender shuts down, with its last record. No answer.</summary>
    Goodbye = 6,

    /// <summary>Asks for the receiver's name and state. No body.</summary>
    Ping = 7,

    /// <summary>
    /// Answers <see cref="Ping"/> with the worker's name in UTF-8; clock, loss and fingerprint are in the header.
    /// </summary>
    Pong = 8,

    /// <summary>Requests access to the receiver's snapshots in shared memory. No body.</summary>
    MapRequest = 9,

    /// <summary>
    /// Answers <see cref="MapRequest"/>. Both sides then exchange the tickets with which they open each other's shared
    /// memory.
    /// </summary>
    Map = 10,

    /// <summary>Offers a swap of models. The sequence is the number of the snapshot, which follows once the offer is accepted.</summary>
    Offer = 11,

    /// <summary>Accepts an <see cref="Offer"/>. Both sides then send their parameters at the same time.</summary>
    Accepted = 12,

    /// <summary>
    /// Carries the sender's record. It is not a request, and may be sent whenever the sender has no call in progress.
    /// </summary>
    Heartbeat = 13,

    /// <summary>Asks to turn a new connection into a stream of one-way messages. No body.</summary>
    StreamRequest = 14,

    /// <summary>Accepts a <see cref="StreamRequest"/>. From then on, the connection carries only frames and their receipts.</summary>
    Stream = 15,

    /// <summary>
    /// Requests the receiver's status. The sequence is the number of the last exchange that the client already has.
    /// With <see cref="MessageHeader.WithSketch"/> in the flags, the answer includes a sketch of the parameters. No
    /// body.
    /// </summary>
    StatusRequest = 17,

    /// <summary>Answers <see cref="StatusRequest"/> with a <see cref="WorkerStatus"/> as JSON.</summary>
    Status = 18,

    /// <summary>Asks which sealed model the receiver holds. No body.</summary>
    SealRequest = 19,

    /// <summary>
    /// Answers <see cref="SealRequest"/>. The sequence identifies the snapshot, and the body has the seal and its
    /// contributors.
    /// </summary>
    Seal = 20,

    /// <summary>Offers the addresses that the sender knows. The sequence is the hash of its list. No body.</summary>
    AddressRequest = 21,

    /// <summary>Accepts an <see cref="AddressRequest"/>. The list of the side that has asked follows, and then that of the other.</summary>
    Addresses = 22,

    /// <summary>Acquires or renews the lease of a rank, which is the sequence. The flags have the rank and the machine's state.</summary>
    RankRequest = 23,

    /// <summary>Answers <see cref="RankRequest"/> with the lease, and with the ranks that are held.</summary>
    Rank = 24,

    /// <summary>Asks a relay to connect the sender to the subject or, without a subject, to a worker that calls it. No body.</summary>
    CircuitRequest = 25,

    /// <summary>Accepts a <see cref="CircuitRequest"/>. From then on, the connection leads to the subject. No body.</summary>
    Circuit = 26,

    /// <summary>
    /// Asks a relay whether workers call the sender. If none does, the relay holds the request for a part of the sender's timeout, which
    /// the flags give in milliseconds. No body.
    /// </summary>
    CallsRequest = 27,

    /// <summary>
    /// Answers <see cref="CallsRequest"/>. The flags are the number of new calls. The subject is a worker that has completed the run,
    /// or 0. No body.
    /// </summary>
    Calls = 28,
}

/// <summary>Extensions of <see cref="MessageType"/>.</summary>
internal static class MessageTypes
{
    /// <summary>Returns true if a message expects a response.</summary>
    public static bool IsRequest(this MessageType type) =>
        type
            is MessageType.Fetch
                or MessageType.LayoutRequest
                or MessageType.Ping
                or MessageType.MapRequest
                or MessageType.Offer
                or MessageType.StreamRequest
                or MessageType.StatusRequest
                or MessageType.SealRequest
                or MessageType.AddressRequest
                or MessageType.RankRequest
                or MessageType.CircuitRequest
                or MessageType.CallsRequest;

    /// <summary>Returns true if a message is a valid response to a request: a refusal, or the type with the next number.</summary>
    public static bool Answers(this MessageType type, MessageType request) =>
        type == MessageType.Refusal || type == request + 1;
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
    /// The other side could not be authenticated. <see cref="MessageHeader.Flags"/> is the <see cref="IdentityFault"/>.
    /// The connection is closed.
    /// </summary>
    NotAuthenticated = 9,

    /// <summary>The sender's address list is the same as the receiver's.</summary>
    NothingNewer = 10,

    /// <summary>One of the two workers has just loaded weights, and the other has not.</summary>
    Isolated = 11,

    /// <summary>The two workers belong to different runs. The header of the refusal tells how.</summary>
    OtherRun = 12,

    /// <summary>The sender belongs to the cluster, but is not a peer of the receiver.</summary>
    NotAPeer = 13,

    /// <summary>The two workers have plans with different terms.</summary>
    OtherTerms = 14,
}
