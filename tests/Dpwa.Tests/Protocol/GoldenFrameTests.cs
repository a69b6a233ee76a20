using System.Runtime.CompilerServices;
using System.Text.RegularExpressions;
using Dpwa.Membership;
using Dpwa.Methods.Streams;
using Dpwa.Model;
using Dpwa.Progress;
using Dpwa.Protocol;
using Dpwa.Rpc;
using Dpwa.Simulation;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Protocol;

/// <summary>
/// Compares the bytes on the wire with the files in <c>tests/vectors</c>. With <c>DPWA_WRITE_VECTORS=1</c>, missing
/// files are written, but existing ones are never changed. To change the protocol, delete them first.
/// </summary>
public class GoldenFrameTests
{
    private static readonly Regex Dump = new(
        "^(?<at>[0-9a-f]{4})  (?<bytes>([0-9a-f]{2} )+) ", RegexOptions.ExplicitCapture, TimeSpan.FromSeconds(1));

    public static TheoryData<string> Names => [.. GoldenFrames.All.Select(f => f.Name)];

    [Theory]
    [MemberData(nameof(Names))]
    public async Task A_message_is_encoded_to_exactly_the_golden_bytes_and_decoded_from_them(string name)
    {
        (_, MessageHeader header, byte[] body) = GoldenFrames.All.Single(f => f.Name == name);
        byte[] encoded = await Sent(name, header with { BodyLength = (ulong)body.Length }, body);
        Assert.Equal(Golden(name, encoded), encoded);
        Assert.Equal(HeaderFault.None, MessageHeader.TryRead(encoded, out MessageHeader read));
        Assert.Equal(header with { BodyLength = (ulong)body.Length, AttachmentLength = read.AttachmentLength }, read);
        Assert.Equal(Frames.With(AttachmentOf(encoded), header, body), encoded);
    }

    [Fact]
    public void A_ledger_has_the_fields_of_the_documentation()
    {
        Assert.Equal([2, 4, 4, 0], AttachmentOf(File.ReadAllBytes(FileOf("snapshot"))));
        byte[] terms = [1, 1, .. BitConverter.GetBytes(50_000L), .. BitConverter.GetBytes(2.0)];
        byte[] plan = [2, .. terms, 0xA0, 0x8D, 0x06, 50, 0x90, 0x03, .. BitConverter.GetBytes(7L), 0, 0];
        byte[] tallies = [0x96, 0x01, 0x80, 0x32, 3, .. BitConverter.GetBytes(2.25), 0, 0, 0];
        Assert.Equal([2, 3, 2, .. plan, 0x96, 0x01, 100, .. new byte[30], .. tallies], AttachmentOf(File.ReadAllBytes(FileOf("offer"))));
    }

    [Theory]
    [InlineData("heartbeat")]
    [InlineData("goodbye")]
    public void A_record_is_decoded_from_the_golden_bytes(string name)
    {
        RecordMessage expected = GoldenFrames.RecordOf(name)!,
            read = RecordFormat.TryDecode(AttachmentOf(File.ReadAllBytes(FileOf(name))))!;
        Assert.Equal(expected.Entries, read.Entries);
        Assert.Equal(expected.Stop, read.Stop);
        Assert.Equivalent(expected.Saved, read.Saved, strict: true);
    }

    [Fact]
    public void Every_message_type_has_a_golden_frame() =>
        Assert.Equal(Enum.GetValues<MessageType>().Order(), GoldenFrames.All.Select(f => f.Header.Type).Distinct().Order());

    [Fact]
    public void The_values_of_the_enumerations_are_those_of_the_protocol()
    {
        Assert.Equal([.. Enumerable.Range(1, 15), .. Enumerable.Range(17, 12)], Enum.GetValues<MessageType>().Select(v => (int)v));
        Assert.Equal([0, 1, 2, 3, 4], Enum.GetValues<FrameKind>().Select(v => (int)v));
        Assert.Equal(Enumerable.Range(0, 9), Enum.GetValues<RunStage>().Select(v => (int)v));
        Assert.Equal([0, 1, 2, 3, 4], Enum.GetValues<RunStanding>().Select(v => (int)v));
        Assert.Equal([0, 1, 2, 3, 4], Enum.GetValues<DataKind>().Select(v => (int)v));
        Assert.Equal([0, 1, 2], Enum.GetValues<Fate>().Select(v => (int)v));
        Assert.Equal([0, 1, 2, 3, 4], Enum.GetValues<Dpwa.Rendezvous.RankAction>().Select(v => (int)v));
        Assert.Equal([0, 1, 2, 3], Enum.GetValues<Dpwa.Rendezvous.RankVerdict>().Select(v => (int)v));
        Assert.Equal([0, 1], Enum.GetValues<LengthUnit>().Select(v => (int)v));
        Assert.Equal([0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14], Enum.GetValues<RefusalReason>().Select(v => (int)v));
        Assert.Equal([0, 1, 2, 3, 4, 5, 6, 7, 8, 9], Enum.GetValues<IdentityFault>().Select(v => (int)v));
        Assert.Equal([1, 2, 3, 4], Enum.GetValues<ElementType>().Select(v => (int)v));
        Assert.Equal([1, 2, 3], Enum.GetValues<TensorRole>().Select(v => (int)v));
    }

    /// <summary>
    /// The annotated dump in docs/protocol.md shows every byte of the golden snapshot, except for runs of zeros.
    /// </summary>
    [Fact]
    public void The_example_in_the_documentation_is_the_golden_snapshot()
    {
        byte[] golden = File.ReadAllBytes(FileOf("snapshot"));
        string[] lines = File.ReadAllLines(Path.Combine(Path.GetDirectoryName(FileOf("snapshot"))!, "..", "..", "docs", "protocol.md"));
        int described = 0;
        foreach (Match line in lines.Select(l => Dump.Match(l)).Where(m => m.Success))
        {
            int at = Convert.ToInt32(line.Groups["at"].Value, 16);
            byte[] bytes = Convert.FromHexString(line.Groups["bytes"].Value.Replace(" ", "", StringComparison.Ordinal));
            Assert.Equal(bytes, golden[at..(at + bytes.Length)]);
            golden.AsSpan(at, bytes.Length).Clear();
            described += bytes.Length;
        }

        Assert.InRange(described, MessageHeader.Size + 6 * 4, golden.Length);
        Assert.All(golden, b => Assert.Equal(0, b));
    }

    /// <summary>Returns the bytes that a worker sends: an answer on a connection on which it was asked, or a message of its own.</summary>
    private static async Task<byte[]> Sent(string name, MessageHeader header, byte[] body)
    {
        if (GoldenFrames.RecordOf(name) is { } record)
            return Attachment.Message(header, RecordFormat.Encode(record));
        if (header.Reason == RefusalReason.NotAuthenticated)
            return Attachment.Message(header, []);

        var duplex = new RecordingDuplex(header.Type.IsRequest() ? default : Frames.Of(GoldenFrames.All[0].Header));
        var cluster = new VirtualCluster(new DpwaOptions { Workers = [new("w2", "virtual", 1)] }, GoldenFrames.Layout, seed: 1);
        using var link = new Link(duplex, cluster[0].Worker.Endpoint);
        Task asked = header.Type.IsRequest()
            ? link.AskAsync(header, GoldenFrames.LedgerOf(name)).AsTask()
            : Task.CompletedTask;
        await link.ServeAsync(AnswerAsync, notified: _ => Assert.Fail("nobody has sent a heartbeat"));
        await asked;
        return [.. duplex.Sent];

        async ValueTask AnswerAsync(Link asking)
        {
            asking.Answer(header, GoldenFrames.LedgerOf(name));
            if (body.Length > 0)
                await asking.Transfer.MoveAsync(new BytesPayload(body), incoming: null);
        }
    }

    private static byte[] AttachmentOf(byte[] frame)
    {
        MessageHeader.TryRead(frame, out MessageHeader header);
        return frame[MessageHeader.Size..][..Math.Max(0, header.AttachmentLength - MessageHeader.TrailerSize)];
    }

    private static byte[] Golden(string name, byte[] encoded)
    {
        string file = FileOf(name);
        if (!File.Exists(file) && Environment.GetEnvironmentVariable("DPWA_WRITE_VECTORS") == "1")
        {
            File.WriteAllBytes(file, encoded);
            Assert.Fail($"{name}.bin was written; look at it, commit it, and run again");
        }

        return File.ReadAllBytes(file);
    }

    private static string FileOf(string name, [CallerFilePath] string here = "") =>
        Path.GetFullPath(Path.Combine(Path.GetDirectoryName(here)!, "..", "..", "vectors", name + ".bin"));
}
