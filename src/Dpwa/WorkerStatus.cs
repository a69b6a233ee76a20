using System.Text.Json;
using System.Text.Json.Serialization;
using Dpwa.Configuration;
using Dpwa.Monitoring;

namespace Dpwa;

/// <summary>
/// The status of a worker, as <c>dpwa status</c>, <c>dpwa top</c> and the dashboard show it.
/// <see cref="Hosting.TrainingView.Status"/> returns it for this worker.
/// </summary>
internal sealed record WorkerStatus
{
    /// <summary>The maximum number of peers in a status.</summary>
    internal const int MaxPeers = 65_536;

    /// <summary>The name of the worker.</summary>
    public required string Name { get; init; }

    /// <summary>The version of the library.</summary>
    public required string Version { get; init; }

    /// <summary>A number that increases each time the worker is started.</summary>
    public required ulong Incarnation { get; init; }

    /// <summary>The ID of the worker's process.</summary>
    public required int Process { get; init; }

    /// <summary>The time at which the worker started, in UTC by its machine's clock.</summary>
    public required DateTimeOffset Started { get; init; }

    /// <summary>
    /// The time at which the status was created, in UTC by the machine's clock. Use it to detect clock skew between
    /// machines.
    /// </summary>
    public required DateTimeOffset Now { get; init; }

    /// <summary>The approximate mean number of steps that the workers have taken; see <see cref="DpwaConnection.Clock"/>.</summary>
    public double Clock { get; init; }

    /// <summary>The number of steps that this worker has started.</summary>
    public long Step { get; init; }

    /// <summary>The position of the run in the program's own steps, or null if the loop has no plan.</summary>
    public ProgramStep? RunStep { get; init; }

    /// <summary>The step that the program counts. Without a plan, it counts those of this worker.</summary>
    [JsonIgnore]
    public long ShownStep => RunStep?.Number ?? Step;

    /// <summary>The phase of training that the worker is in.</summary>
    public WorkerPhase Phase { get; init; }

    /// <summary>Whether the program is evaluating its model.</summary>
    public bool IsEvaluating { get; init; }

    /// <summary>The program's latest evaluation, or null if it has reported none.</summary>
    public Evaluation? Evaluation { get; init; }

    /// <summary>The progress of the whole run, from 0 to 1, or null; see <see cref="DpwaConnection.Progress"/>.</summary>
    public double? Progress { get; init; }

    /// <summary>The estimated time until the run is complete, in seconds, or null if it is not known.</summary>
    public double? SecondsLeft { get; init; }

    /// <summary>The mean loss of the last steps of all workers, or null if the run has no plan or no worker reports a loss.</summary>
    public double? RunLoss { get; init; }

    /// <summary>The number of samples that all workers have trained on, or null if the plan does not count samples.</summary>
    public long? RunSamples { get; init; }

    /// <summary>The number of workers that train, as far as this one knows; null if the loop has no plan.</summary>
    public int? RunWorkers { get; init; }

    /// <summary>Whether this worker writes the checkpoints; see <see cref="DpwaConnection.IsMain"/>.</summary>
    public bool IsMain { get; init; }

    /// <summary>The factor of the learning rate; see <see cref="DpwaConnection.Scale"/>.</summary>
    public double LrFactor { get; init; } = 1;

    /// <summary>
    /// The loss that was passed to the last <c>UpdateWait</c>, or null before the first call or if the loss is not finite.
    /// </summary>
    public double? Loss { get; init; }

    /// <summary>
    /// The number of training samples so far; null if Dpwa does not know the size of the batches.
    /// </summary>
    public long? Samples { get; init; }

    /// <summary>
    /// The number of times that non-finite parameters were restored from the shared state, or null if that has never
    /// happened.
    /// </summary>
    public long? ModelReplacements { get; init; }

    /// <summary>
    /// The number of bytes that the worker has sent since its start, without transfers through shared memory and the overhead of TCP and
    /// TLS.
    /// </summary>
    public long BytesSent { get; init; }

    /// <summary>The <see cref="ParameterLayout.Fingerprint"/> of the model, or 0 until it is known.</summary>
    public ulong Fingerprint { get; init; }

    /// <summary>The number of elements that the worker publishes.</summary>
    public long Elements { get; init; }

    /// <summary>The size of a snapshot in bytes.</summary>
    public long SnapshotBytes { get; init; }

    /// <summary>The step in which the current snapshot was published, or null before the first snapshot.</summary>
    public long? PublishedStep { get; init; }

    /// <summary>
    /// The number of <c>UpdateWait</c> calls with each outcome, in the order of <see cref="UpdateOutcome"/>.
    /// </summary>
    public IReadOnlyList<long> Outcomes { get; init; } = [];

    /// <summary>The total time that <c>UpdateWait</c> has blocked the training, in seconds.</summary>
    public double BlockedSeconds { get; init; }

    /// <summary>
    /// The worker names that two processes are using at the same time, possibly including this worker's name. Stop one of
    /// the processes, or restart it under a different name.
    /// </summary>
    public IReadOnlyList<string> DuplicateNames { get; init; } = [];

    /// <summary>The current state of the worker's automatic decisions.</summary>
    public WorkerDecisions Decisions { get; init; } = new();

    /// <summary>The state of each peer, as the worker sees it.</summary>
    public IReadOnlyList<PeerStatus> Peers { get; init; } = [];

    /// <summary>The most recent exchanges, including failed ones, oldest first. At most 512 are kept.</summary>
    public IReadOnlyList<ExchangeRecord> Exchanges { get; init; } = [];

    /// <summary>
    /// A random projection of the shared state, from which monitoring tools estimate the consensus distance. It is empty
    /// unless a tool requested it over the network while the worker was training.
    /// </summary>
    public IReadOnlyList<float> Sketch { get; init; } = [];

    /// <summary>The number of <c>UpdateWait</c> calls that averaged with a peer.</summary>
    [JsonIgnore]
    public long Averaged => Outcomes.Count > (int)UpdateOutcome.Averaged ? Outcomes[(int)UpdateOutcome.Averaged] : 0;

    /// <summary>The number of exchanges that failed. A step without an available peer does not count as a failure.</summary>
    [JsonIgnore]
    public long Failed => Outcomes.Where((_, outcome) => ((UpdateOutcome)outcome).IsFailure()).Sum();

    /// <summary>
    /// Returns the maximum length of a status that is accepted from a worker, in bytes of JSON: 2 MiB, and 4 KiB for
    /// each worker of the cluster.
    /// </summary>
    /// <param name="workers">The number of workers in the cluster.</param>
    internal static long MaxBytes(int workers) => 2 * 1024 * 1024 + 4 * 1024L * Math.Min(workers, MaxPeers);

    /// <summary>Returns the status as JSON in UTF-8.</summary>
    internal byte[] Encode() => JsonSerializer.SerializeToUtf8Bytes(this, StatusJson.Default.WorkerStatus);

    /// <summary>
    /// Reads the status of another worker, which is untrusted. Returns null if it is invalid, if a number is not
    /// finite, if a count is not from 0 to 2^53, or if a list is longer than a worker would create (512 exchanges,
    /// 1,024 numbers of a sketch, <see cref="MaxPeers"/> peers, 64 outcomes). Texts become printable, and lists and
    /// names are never null. Unknown properties are ignored. Unknown outcomes are read as
    /// <see cref="UpdateOutcome.Skipped"/>, states as <see cref="PeerState.Available"/> and failures as
    /// <see cref="FailureKind.Protocol"/>.
    /// </summary>
    internal static WorkerStatus? TryDecode(ReadOnlySpan<byte> json)
    {
        try
        {
            return JsonSerializer.Deserialize(json, StatusJson.Default.WorkerStatus)?.Cleaned() is { } status && StatusLimits.Admit(status)
                ? status
                : null;
        }
        catch (JsonException)
        {
            return null;
        }
    }

    private WorkerStatus Cleaned() => this with
    {
        Name = Clean(Name) ?? "",
        Version = Clean(Version) ?? "",
        Evaluation = Evaluation is { Metrics: { } metrics } ? Evaluation.Of(Evaluation.Step, metrics) : null,
        Outcomes = Outcomes ?? [],
        Sketch = Sketch ?? [],
        DuplicateNames = [.. (DuplicateNames ?? []).Select(duplicate => Clean(duplicate) ?? "")],
        Decisions = Decisions is null ? new() : Decisions with
        {
            Method = Clean(Decisions.Method) ?? "",
            RejectedPeers = [.. (Decisions.RejectedPeers ?? []).Select(peer => Clean(peer) ?? "")],
            StateTransferSource = Clean(Decisions.StateTransferSource),
        },
        Peers =
            [
                .. (Peers ?? [])
                    .Where(p => p is not null)
                    .Select(p => p with { Name = Clean(p.Name) ?? "", Endpoint = Clean(p.Endpoint) ?? "", LastError = Clean(p.LastError) }),
            ],
        Exchanges = [.. (Exchanges ?? []).Select(e => e with { Peer = Clean(e.Peer), Reason = Clean(e.Reason) })],
    };

    private static string? Clean(string? text) => text is null ? null : UntrustedText.Printable(text);
}

/// <summary>A record of one exchange or failed attempt.</summary>
/// <param name="Number">The sequence number of the exchange, counted from 1 since the worker started.</param>
/// <param name="At">The time at which the exchange ended, in UTC by the machine's clock.</param>
/// <param name="Step">The number of the step.</param>
/// <param name="Outcome">The outcome.</param>
/// <param name="Peer">The name of the peer, or null if none was tried.</param>
/// <param name="Factor">The mixing factor.</param>
/// <param name="Bytes">The number of payload bytes received.</param>
/// <param name="Waited">How long <c>UpdateWait</c> blocked, in seconds.</param>
/// <param name="Reason">The reason why nothing was averaged, or null after a success.</param>
internal readonly record struct ExchangeRecord(
    long Number,
    DateTimeOffset At,
    long Step,
    UpdateOutcome Outcome,
    string? Peer,
    double Factor,
    long Bytes,
    double Waited,
    string? Reason);

/// <summary>
/// Property names in camel case, enumerations by name. Unknown properties are ignored, because a newer worker may send
/// more.
/// </summary>
[JsonSourceGenerationOptions(
    PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase, DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull, MaxDepth = 8,
    Converters =
    [
        typeof(OutcomeNamesJson), typeof(PeerStateNamesJson), typeof(PhaseNamesJson), typeof(FailureNamesJson),
    ])]
[JsonSerializable(typeof(WorkerStatus))]
internal sealed partial class StatusJson : JsonSerializerContext;
