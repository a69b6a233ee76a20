using System.Text.Json;
using System.Text.Json.Serialization;
using Dpwa.Monitoring;
using Dpwa.Protocol;

namespace Dpwa;

/// <summary>
/// The status of a worker, as <c>dpwa status</c>, <c>dpwa top</c> and the dashboard show it.
/// <see cref="DpwaConnection.Status"/> returns it for this worker.
/// </summary>
public sealed record WorkerStatus
{
    /// <summary>The maximum number of peers in a status.</summary>
    internal const int MaxPeers = 65_536;

    /// <summary>The name of the worker.</summary>
    public required string Name { get; init; }

    /// <summary>The version of the library.</summary>
    public required string Version { get; init; }

    /// <summary>A number that increases each time the worker is started.</summary>
    public required ulong Incarnation { get; init; }

    /// <summary>The process id.</summary>
    public required int Process { get; init; }

    /// <summary>The start of the worker, by its own clock, in UTC.</summary>
    public required DateTimeOffset Started { get; init; }

    /// <summary>
    /// The current time, by the worker's own clock, in UTC. It reveals how far the clocks of machines differ.
    /// </summary>
    public required DateTimeOffset Now { get; init; }

    /// <summary>
    /// The clock of the method: it increases by 1 with each step and is averaged with the peer's at each exchange.
    /// </summary>
    public double Clock { get; init; }

    /// <summary>The number of steps that have started.</summary>
    public long Round { get; init; }

    /// <summary>The part of its training that the worker has reached.</summary>
    public WorkerPhase Phase { get; init; }

    /// <summary>The progress of all workers through the plan, from 0 to 1; null if the program has no plan.</summary>
    public double? Progress { get; init; }

    /// <summary>The estimated time until the plan is complete, in seconds; null if it is not known.</summary>
    public double? SecondsLeft { get; init; }

    /// <summary>
    /// The loss that the last <c>UpdateWait</c> was given; null before the first, and if it is not finite. Before its
    /// first batch, a program has no loss, and passes an arbitrary number to <c>UpdateSend</c>.
    /// </summary>
    public double? Loss { get; init; }

    /// <summary>
    /// The number of training samples so far; null if <see cref="DpwaConnection.AddSamples"/> was never called.
    /// </summary>
    public long? Samples { get; init; }

    /// <summary>
    /// The number of times that the parameters contained a NaN or an infinity and were replaced by the workers' shared
    /// state; null if never.
    /// </summary>
    public long? ModelReplacements { get; init; }

    /// <summary>The push-sum weight; constant (1/N) in other methods.</summary>
    public double Weight { get; init; }

    /// <summary>The fingerprint of the model; 0 until it is known.</summary>
    public ulong Fingerprint { get; init; }

    /// <summary>The number of elements that the worker publishes.</summary>
    public long Elements { get; init; }

    /// <summary>The size of a snapshot in bytes.</summary>
    public long SnapshotBytes { get; init; }

    /// <summary>The round of the published snapshot; null before the first.</summary>
    public long? PublishedRound { get; init; }

    /// <summary>
    /// The number of <c>UpdateWait</c> calls with each outcome, in the order of <see cref="UpdateOutcome"/>.
    /// </summary>
    public IReadOnlyList<long> Outcomes { get; init; } = [];

    /// <summary>The total time that <c>UpdateWait</c> has blocked the training, in seconds.</summary>
    public double BlockedSeconds { get; init; }

    /// <summary>
    /// The names that two processes use at the same time, as far as the worker knows; possibly including its own. Stop
    /// one of the processes, or start it with another name.
    /// </summary>
    public IReadOnlyList<string> DuplicateNames { get; init; } = [];

    /// <summary>The decisions that the worker has made by itself.</summary>
    public WorkerDecisions Decisions { get; init; } = new();

    /// <summary>The state of each peer, as the worker sees it.</summary>
    public IReadOnlyList<PeerStatus> Peers { get; init; } = [];

    /// <summary>
    /// The last exchanges, including failed ones, oldest first. At most 512 are kept; a request can leave out those
    /// that it already has.
    /// </summary>
    public IReadOnlyList<ExchangeRecord> Exchanges { get; init; } = [];

    /// <summary>
    /// A random projection of the published parameters, the same on every worker, from which
    /// <see cref="ConsensusDistance"/> is estimated. Empty if it was not requested, unless the worker is
    /// <see cref="WorkerPhase.Training"/>, and with a subset.
    /// </summary>
    public IReadOnlyList<float> Sketch { get; init; } = [];

    /// <summary>The number of exchanges that averaged.</summary>
    [JsonIgnore]
    public long Averaged => Outcomes.Count > (int)UpdateOutcome.Averaged ? Outcomes[(int)UpdateOutcome.Averaged] : 0;

    /// <summary>The number of exchanges that failed. A step without an available peer has none.</summary>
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
        Outcomes = Outcomes ?? [],
        Sketch = Sketch ?? [],
        DuplicateNames = [.. (DuplicateNames ?? []).Select(duplicate => Clean(duplicate) ?? "")],
        Decisions = Decisions is null ? new() : Decisions with
        {
            RejectedPeers = [.. (Decisions.RejectedPeers ?? []).Select(peer => Clean(peer) ?? "")],
            TookOverFrom = Clean(Decisions.TookOverFrom),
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

/// <summary>An exchange of a worker, or a failed attempt.</summary>
/// <param name="Number">The number of the exchange, from 1 since the start of the worker.</param>
/// <param name="At">The time of its end, by the worker's clock, in UTC.</param>
/// <param name="Round">The number of the step.</param>
/// <param name="Outcome">The outcome.</param>
/// <param name="Peer">The peer; null if none was asked.</param>
/// <param name="Factor">The mixing factor.</param>
/// <param name="Bytes">The number of payload bytes received.</param>
/// <param name="Waited">How long <c>UpdateWait</c> blocked, in seconds.</param>
/// <param name="Reason">Why nothing was averaged; null if it was.</param>
public readonly record struct ExchangeRecord(
    long Number,
    DateTimeOffset At,
    long Round,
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
        typeof(OutcomeNamesJson), typeof(PeerStateNamesJson), typeof(PhaseNamesJson), typeof(FailureNamesJson), typeof(LimitNamesJson),
    ])]
[JsonSerializable(typeof(WorkerStatus))]
internal sealed partial class StatusJson : JsonSerializerContext;
