using Dpwa.Monitoring;
using Dpwa.Relays;
using Dpwa.Tests.Support;
using Dpwa.Tests.Transport.Sockets;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Sockets;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Transport.Wire;

public sealed class CloseFrameTests
{
    /// <summary>Never change these bytes: every other version depends on them.</summary>
    [Fact]
    public void The_layout_never_changes()
    {
        var frame = new CloseFrame(CloseReason.Loading, MayRetry: true, "why") { Version = 29 };
        byte[] bytes = [.. "DPWA"u8, 29, 0xFF, 2, 1, .. "why"u8, .. new byte[57]];

        Assert.Equal(bytes, frame.Encode());
        Assert.Equal(frame, CloseFrame.TryRead(bytes));
        Assert.Equal(
            "None 0, OtherVersion 1, Loading 2, NoSuchRun 3, Complete 4, Stopped 5, Unreadable 6, OnlyWeights 7",
            string.Join(", ", Enum.GetValues<CloseReason>().Take(8).Select(reason => $"{reason} {reason:D}")));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_reason_of_a_later_version_is_shown_in_its_words_and_says_whether_to_wait(bool mayRetry)
    {
        byte[] bytes = new CloseFrame((CloseReason)200, mayRetry, "it is\u001b[2J on holiday") { Version = 77 }.Encode();

        Failure failure = CloseFrames.Describe(CloseFrame.TryRead(bytes)!.Value, "host:1");

        Assert.Equal("host:1 reports that it is [2J on holiday", failure.Text);
        Assert.Equal((mayRetry, mayRetry), (failure.IsTransient, failure.IsNormal));
    }

    [Fact]
    public void A_long_detail_is_cut_between_two_characters()
    {
        byte[] bytes = new CloseFrame(CloseReason.Unreadable, MayRetry: false, "a" + new string('é', 100)).Encode();

        Assert.Equal("a" + new string('é', 29), CloseFrame.TryRead(bytes)!.Value.Detail);
    }

    [Fact]
    public async Task A_relay_tells_a_client_of_another_version_its_own_and_logs_that_of_the_client()
    {
        using var logs = new RecordingLogs();
        var options = new DpwaOptions
        {
            ClusterKey = Identities.Source,
            Discovery = new() { Gossip = 2 },
            LoggerFactory = logs,
            Timeout = TimeSpan.FromMinutes(5),
        };
        await using var server = new SocketHost(options, Relay.Name);
        await using var client = new SocketHost(options, "w1");
        var relay = new Relay(options, server);
        int port = DuplexPair.PortOf(server.Listen(new(Relay.Name, "127.0.0.1", 0), relay.Endpoint.Connections.AcceptedAsync)[0]);
        using IDuplex duplex = await client.ConnectAsync(new WorkerAddress("", "127.0.0.1", port));

        duplex.Post([.. "DPWA"u8, 200, .. new byte[100]]);
        byte[] answer = new byte[CloseFrame.Size];
        await duplex.MoveAsync(default, answer);

        CloseFrame frame = CloseFrame.TryRead(answer)!.Value;
        Assert.Equal((CloseReason.OtherVersion, false, Envelope.CurrentVersion), (frame.Reason, frame.MayRetry, frame.Version));
        Assert.StartsWith(frame.Detail, DpwaMeter.Version);
        await logs.Logged(nameof(LogMessages.ClientRefused));
        Assert.Contains("uses protocol version 200", Assert.Single(logs.Lines).ToString());
    }
}
