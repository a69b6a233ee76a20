using Dpwa.Fuzz.Targets.Frames;
using Dpwa.Transport.Wire;

namespace Dpwa.Fuzz.Targets.Sessions;

/// <summary>
/// A worker whose peer says anything. Promises: no exception, and no memory that the input does not justify; the trainer never waits
/// longer than the deadline; the worker continues to ask; all memory is returned; model and clock stay finite. An input counts
/// as accepted if the worker has exchanged.
/// </summary>
internal sealed class SessionTarget : FuzzTarget
{
    private static readonly string[] Questions =
        ["fetch", "heartbeat", "layout-request", "ping", "status-request", "call-back-request", "stream-request", "greeting-request"];

    public override string Name => "sessions";

    public override IReadOnlyList<byte[]> Words { get; } = [.. FrameBytes.Golden.Values];

    public override IEnumerable<byte[]> Seeds()
    {
        byte[] model = FrameBytes.Golden["snapshot"][^((int)FrameBytes.Layout.PayloadLength + Envelope.ChecksumSize)..];
        for (byte first = SessionSettings.Fits; first < SessionSettings.Fits + 4; first++)
        {
            yield return [first, 0, .. Golden("snapshot", "refusal", "snapshot", "nothing-newer")];
            yield return [first, 9, .. Golden("acceptance"), .. model, .. Golden("refusal", "layout", "acceptance"), .. model];
            yield return [(byte)(first | SessionSettings.HasEnds), 0, .. Golden("snapshot", "pong", "heartbeat", "call-back", "snapshot")];
            yield return [(byte)(first | SessionSettings.Asks), 0, .. Golden("offer"), .. model, .. Golden("snapshot", "offer"), .. model];
            yield return [first, 0, .. Golden("stream", "stream", "refusal")];
            foreach (string question in Questions)
                yield return [(byte)(first | SessionSettings.Asks), 0, .. Golden(question, "goodbye")];
        }
    }

    /// <summary>
    /// Includes the simulator's garbage, which grows with the virtual time: seven minutes if the final merge waits for a silent peer.
    /// </summary>
    public override long MaxAllocated(int length) => 6 * 1024 * 1024 + 64L * length;

    public override byte[] Repair(byte[] input, Random random) => FrameBytes.Repair(input, SessionSettings.Bytes, random);

    public override bool Check(byte[] input)
    {
        if (input.Length < SessionSettings.Bytes)
            return false;
        var session = new Session(new(input[0], input[1]), input.AsMemory(SessionSettings.Bytes));
        session.Run();
        return session.HasExchanged;
    }

    private static IEnumerable<byte> Golden(params string[] names) => names.SelectMany(name => FrameBytes.Golden[name]);
}
