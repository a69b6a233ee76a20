using Dpwa.Peers;
using Dpwa.Tests.Support;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Sockets;
using Dpwa.Transport.Wire;
using Microsoft.Extensions.Logging.Abstractions;

namespace Dpwa.Tests.Transport.Rpc;

/// <summary>Tests single connections, in orders of events that only threads and real timers cause.</summary>
public class LinkTests
{
    private readonly ManualTime _time = new();
    private readonly RpcEndpoint _worker;

    public LinkTests()
    {
        var options = new DpwaOptions { TimeProvider = _time, Timeout = TimeSpan.FromSeconds(2) };
        var host = new SocketHost(options, identity: null);
        _worker = new(new("w1", "h", 1), options, new([]), new Random(1), incarnation: 1, host, new(NullLogger.Instance));
    }

    /// <summary>Peer a refuses, so its thread asks b. The response of b arrives before that thread has begun to wait for it.</summary>
    [Fact]
    public async Task The_thread_of_one_connection_never_continues_the_call_on_another()
    {
        Envelope offer = _worker.NewEnvelope(MessageType.Offer, to: 0);
        using Link a = LinkTo("a", MessageType.Refusal);
        using Link b = LinkTo("b", MessageType.Acceptance);
        Thread ofA = ThreadOf(a), ofB = ThreadOf(b);

        Task<Thread> exchange = ExchangeAsync();
        ofA.Start();

        Assert.Same(ofB, await exchange);

        async Task<Thread> ExchangeAsync()
        {
            await a.AskAsync(offer, new RawMessage(MessageType.Offer)).ConfigureAwait(false);
            a.Release();
            ValueTask response = b.AskAsync(offer, new RawMessage(MessageType.Offer));
            ofB.Start();
            SpinWait.SpinUntil(() => b.State == LinkState.Calling && ofB.ThreadState.HasFlag(ThreadState.WaitSleepJoin));
            await response.ConfigureAwait(false);
            b.Release();
            return Thread.CurrentThread;
        }
    }

    /// <summary>The timer fires before the clock has reached its time, as real ones often do by a part of a millisecond.</summary>
    [Theory]
    [InlineData(3, "2 s")]
    [InlineData(1, "the exchange deadline ('exchange_deadline_ms')")]
    public async Task The_limit_that_has_expired_is_the_one_that_is_reported(int secondsToDeadline, string limit)
    {
        using var watchdog = new Watchdog(new RecordingDuplex(default), _worker, isAsking: true);
        watchdog.BeginCall(isAsking: true);
        _time.Skip(_worker.Deadline - TimeSpan.FromSeconds(secondsToDeadline));
        watchdog.Restart();

        await _time.ExpireAsync();

        Assert.EndsWith(limit, watchdog.ExpiredLimit, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(2, true)]
    [InlineData(60, false)]
    public async Task An_unanswered_heartbeat_ends_the_link_unless_this_process_was_suspended(int secondsUntilTimer, bool expires)
    {
        using Link link = LinkTo("a", MessageType.HeartbeatReply);
        link.Watchdog.Stop();
        link.SendHeartbeat([1], expectsReply: true);
        _time.Skip(TimeSpan.FromSeconds(secondsUntilTimer));

        await _time.ExpireAsync();

        Assert.Equal(expires, link.Watchdog.HasExpired);
    }

    private static Thread ThreadOf(Link link) =>
        new(() => link.ServeAsync(static _ => default, static _ => { }).AsTask().Wait()) { IsBackground = true };

    private Link LinkTo(string peer, MessageType response) =>
        new(new RecordingDuplex(Frames.Of(Frames.Reply(default, response, peer))), _worker, NameHash.Of(peer));
}
