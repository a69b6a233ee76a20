using System.Collections.Concurrent;
using System.Net.ServerSentEvents;
using System.Runtime.CompilerServices;
using System.Security.Cryptography;
using System.Text.Json.Nodes;
using System.Threading.Channels;
using Dpwa.Cli.Output;

namespace Dpwa.Cli.Dashboard;

/// <summary>
/// Sends each update to all open pages as server-sent events. A slow page misses some updates, and does not delay the
/// others.
/// </summary>
internal sealed class LiveFeed
{
    private readonly ConcurrentDictionary<Channel<SseItem<string>>, bool> _pages = new();
    private SseItem<string>[] _last = [];

    // Updates are numbered, so that a page notices when it has missed some. The first number is random, so that it also
    // notices when the dashboard was restarted.
    private long _number = RandomNumberGenerator.GetInt32(int.MaxValue);

    public void Publish(JsonObject update)
    {
        string number = (++_number).ToString();
        var item = new SseItem<string>(update.ToJsonString(JsonTypes.Default.Options)) { EventId = number };
        Volatile.Write(ref _last, [item]);
        foreach (Channel<SseItem<string>> page in _pages.Keys) page.Writer.TryWrite(item);
    }

    /// <summary>Returns the last update, and then each new one.</summary>
    public async IAsyncEnumerable<SseItem<string>> ListenAsync(
        CancellationToken stopping, [EnumeratorCancellation] CancellationToken closed = default)
    {
        var page = Channel.CreateBounded<SseItem<string>>(new BoundedChannelOptions(4) { FullMode = BoundedChannelFullMode.DropOldest });
        using CancellationTokenRegistration stop = stopping.Register(() => page.Writer.TryComplete());
        _pages[page] = true;
        try
        {
            foreach (SseItem<string> item in Volatile.Read(ref _last)) yield return item;
            await foreach (SseItem<string> item in page.Reader.ReadAllAsync(closed)) yield return item;
        }
        finally
        {
            _pages.TryRemove(page, out _);
        }
    }
}
