using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Tests.Faults.Hostile;
using Dpwa.Tests.Methods;
using Dpwa.Tests.Support;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Membership;

/// <summary>Tests heartbeats that must change nothing. Each carries a stop, which would end the run if it were believed.</summary>
public class HeartbeatTests
{
    private static readonly WireMessage Header = Frames.Request(MessageType.Heartbeat, HostilePeer.Name);

    private static readonly byte[] Record = MembershipFormat.Encode(
        new([(new WorkerEntry(HostilePeer.Name, 1) { Incarnation = 7, Heartbeat = 1 }, 0)], new(HostilePeer.Name, "done"), null));

    private static readonly byte[] Heartbeat = Frames.With(Record, Header);

    [Theory]
    [InlineData(1)]
    [InlineData(Envelope.Size)]
    [InlineData(Envelope.Size + 3)]
    public void A_heartbeat_in_two_parts_is_merged_and_gets_a_reply(int first)
    {
        WireMessage reply = default;
        using LyingPeerFixture scene = Attacked(async peer =>
        {
            peer.Send(Heartbeat.AsSpan(..first));
            await peer.Pause(TimeSpan.FromMilliseconds(50));
            peer.Send(Heartbeat.AsSpan(first..));
            reply = await peer.AnyHeader();
        });
        Assert.True(scene.Worker.IsEnding);
        Assert.Equal(MessageType.HeartbeatReply, reply.Type);
    }

    [Theory]
    [InlineData("closed")]
    [InlineData("silent")]
    [InlineData("damaged")]
    public void A_heartbeat_with_a_fault_at_any_byte_changes_nothing(string fault)
    {
        for (int at = 1; at < Heartbeat.Length; at++)
        {
            byte[] bytes = fault == "damaged" ? [.. Heartbeat[..at], (byte)(Heartbeat[at] ^ 1), .. Heartbeat[(at + 1)..]] : Heartbeat[..at];
            IsIgnored(bytes, waits: fault != "closed");
        }
    }

    /// <summary>Without a plan, a cluster of that size would send no heartbeats, and so could not agree on anything.</summary>
    [Fact]
    public void A_few_workers_with_a_token_for_many_have_one_main_process()
    {
        using var run = new NoisyQuadratic(4);
        var token = new DiscoveryOptions { Gossip = 40, Seeds = [run.Options.Workers[0].Address] };
        foreach (NoisyQuadratic.Worker worker in run.Workers)
            run.Connect(worker, run.Options with { Workers = [run.Options.Workers[worker.Index]], Discovery = token });

        run.Train(100);

        Assert.Equal([true, false, false, false], run.Workers.Select(worker => worker.Dpwa.IsMain));
    }

    /// <summary>A cut between two fields leaves a valid table. Only the envelope's length and the checksum reveal that.</summary>
    [Fact]
    public void A_record_that_is_cut_within_a_field_is_invalid()
    {
        int endOfEntry = 2 + Record[1];
        foreach (int length in Enumerable.Range(1, Record.Length - 1).Except([endOfEntry]))
            Assert.Contains("invalid heartbeat", IsIgnored(Frames.With(Record[..length], Header)), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("too long", "which is invalid")]
    [InlineData("with a rest", "invalid heartbeat")]
    [InlineData("too many entries", "invalid heartbeat")]
    [InlineData("no name", "invalid heartbeat")]
    [InlineData("with a body", "in a message that must not have one")]
    [InlineData("attached to a request", "an invalid Ping message")]
    public void An_invalid_heartbeat_ends_its_connection_and_is_reported(string fault, string text)
    {
        (WorkerEntry, int)[] many = [.. Enumerable.Range(0, MembershipFormat.MaxEntries + 1).Select(i => (new WorkerEntry($"w{i}", i), 0))];
        byte[] bytes = fault switch
        {
            "too long" => Frames.With(new byte[Envelope.MaxContent], Header),
            "with a rest" => Frames.With([.. Record, 0], Header),
            "too many entries" => Frames.With(MembershipFormat.Encode(new(many, new("w1", "done"), null)), Header),
            "no name" => Frames.With(MembershipFormat.Encode(new([], new("", "done"), null)), Header),
            "with a body" => Frames.With(Record, Header, [1]),
            _ => Frames.With([.. Record, 0], Header with { Type = MessageType.Ping }),
        };
        Assert.Contains(text, IsIgnored(bytes), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("cluster")]
    [InlineData("receiver")]
    [InlineData("sender")]
    public void Heartbeats_of_an_unknown_client_are_ignored_and_keep_no_connection_open(string other)
    {
        WireMessage header = other switch
        {
            "cluster" => Header with { Cluster = 1 },
            "receiver" => Header with { Receiver = 1 },
            _ => Header with { Sender = 1 },
        };
        bool isClosed = false;
        using LyingPeerFixture scene = Attacked(async peer =>
        {
            Task closed = peer.UntilClosed();
            for (int i = 0; i < 100 && !(isClosed = closed.IsCompleted); i++)
            {
                peer.Send(Frames.With(Record, header));
                await peer.Pause(TimeSpan.FromMilliseconds(100));
            }
        });
        Assert.Equal((true, false), (isClosed, scene.Worker.IsEnding));
        scene.GoesOn();
    }

    /// <summary>The longest names, numbers and texts must not make peers reject a record.</summary>
    [Fact]
    public void The_largest_record_fits_into_a_message()
    {
        int length = Enumerable.Range(1, 1000).Last(count => Dpwa.Configuration.TextRules.Name(new string('w', count)) is null);
        char letter = Dpwa.Configuration.TextRules.Name(new string('語', length)) is null ? '語' : 'w';
        var id = new FinalId(uint.MaxValue, 1, int.MaxValue, IsComplete: true);
        var final = new FinalModel(id, (1L << 53, 1L << 53),
            Enumerable.Range(0, 200).ToDictionary(i => (ulong)i, _ => new FinalShare(Contribution.Gone, 1L << 53)));
        var entry = new WorkerEntry(new(letter, length), int.MaxValue) { Ranks = DpwaOptions.MaxRanks };
        entry = entry with { Accepted = id.Nonce, Announced = final };
        entry = entry with { Heartbeat = 1L << 53, Steps = 1L << 53, Samples = 1L << 53, OwnSamples = 1L << 53 };
        entry = entry with { BytesSent = 1L << 53, Data = new(uint.MaxValue, uint.MaxValue, new(uint.MaxValue, 1), new(uint.MaxValue, 1)) };
        entry = entry with { Host = new('h', MembershipFormat.MaxHost), Resets = int.MaxValue, FirstStepAge = TimeSpan.MaxValue };
        entry = entry with { Time = new(TimeSpan.MaxValue, TimeSpan.MaxValue, TimeSpan.MaxValue, long.MaxValue) };
        entry = entry with { Processors = new(uint.MaxValue, uint.MaxValue, uint.MaxValue, Processors.MaxCpus, 100) };

        // A field with its default value takes no room, so none may have that.
        entry = entry with { Incarnation = 1, Stage = RunStage.Left, KnownSaves = SavedResult.MaxSaves };
        entry = entry with { HasStoppedWaiting = true, IsStalled = true, HoldsModel = true };
        (string text, uint[] saves) = (new('語', 5000), new uint[SavedResult.MaxSaves]);
        byte[] record = MembershipFormat.Encode(
            new([.. Enumerable.Repeat((entry, 1), MembershipFormat.MaxEntries)], new(entry.Name, text), new(id, entry.Name, text, saves)));
        Assert.NotNull(MembershipFormat.TryDecode(record));
        Assert.InRange(byte.MaxValue + record.Length, 1, Envelope.MaxContent);
    }

    /// <summary>Checks that the worker closes the connection, and trains on. Returns its report, if there is one.</summary>
    private static string? IsIgnored(byte[] bytes, bool waits = true)
    {
        bool isClosed = false;
        using LyingPeerFixture scene = Attacked(async peer =>
        {
            try
            {
                peer.Send(bytes);
                await (waits ? peer.UntilClosed() : Task.CompletedTask);
            }
            finally
            {
                isClosed = true;
            }
        });
        Assert.Equal((true, false), (isClosed, scene.Worker.IsEnding));
        scene.GoesOn();
        return scene.Logs.Of(nameof(LogMessages.ClientRejected)).SingleOrDefault()?["Text"];
    }

    private static LyingPeerFixture Attacked(Func<ScriptedConnection, Task> script)
    {
        var scene = new LyingPeerFixture(GossipMethods.Options("ad-psgd"), async peer => await peer.Header());
        scene.Attack(script);
        return scene;
    }
}
