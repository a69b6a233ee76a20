using System.Runtime.CompilerServices;
using System.Text.RegularExpressions;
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
        byte[] encoded = await Sent(header with { BodyLength = (ulong)body.Length }, body);
        Assert.Equal(Golden(name, encoded), encoded);
        Assert.Equal(Frames.Of(header, body), encoded);
        Assert.Equal(HeaderFault.None, MessageHeader.TryRead(encoded, out MessageHeader read));
        Assert.Equal(header with { BodyLength = (ulong)body.Length }, read);
    }

    [Fact]
    public void Every_message_type_has_a_golden_frame() =>
        Assert.Equal(Enum.GetValues<MessageType>().Order(), GoldenFrames.All.Select(f => f.Header.Type).Distinct().Order());

    [Fact]
    public void The_values_of_the_enumerations_are_those_of_the_protocol()
    {
        Assert.Equal([.. Enumerable.Range(1, 12), .. Enumerable.Range(17, 8)], Enum.GetValues<MessageType>().Select(v => (int)v));
        Assert.Equal([0, 2, 3], Enum.GetValues<ExchangeKind>().Select(v => (int)v));
        Assert.Equal([0, 1, 2, 3, 4], Enum.GetValues<MergeStage>().Select(v => (int)v));
        Assert.Equal([0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13], Enum.GetValues<RefusalReason>().Select(v => (int)v));
        Assert.Equal([0, 1, 2, 3, 4, 5, 6, 7, 8, 9], Enum.GetValues<IdentityFault>().Select(v => (int)v));
        Assert.Equal([1, 2, 3, 4], Enum.GetValues<ElementType>().Select(v => (int)v));
        Assert.Equal([1, 2, 3, 4, 5], Enum.GetValues<TensorRole>().Select(v => (int)v));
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
    private static async Task<byte[]> Sent(MessageHeader header, byte[] body)
    {
        var duplex = new RecordingDuplex(Frames.Of(GoldenFrames.All[0].Header));
        if (header.Type.IsRequest() || header.Type == MessageType.Goodbye || header.Reason == RefusalReason.NotAuthenticated)
        {
            duplex.Post(Frames.Of(header));
            return [.. duplex.Sent];
        }

        var cluster = new VirtualCluster(new DpwaOptions { Nodes = [new("w2", "virtual", 1)] }, GoldenFrames.Layout, seed: 1);
        using var link = new Link(duplex, cluster.Node(0).Worker);
        await link.ServeAsync(asked => asked.AnswerAsync(header, body));
        return [.. duplex.Sent];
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
