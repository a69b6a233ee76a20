using System.Net;
using System.Net.Sockets;
using System.Text.Json;
using Dpwa.Cli.Tests.Docs;
using Dpwa.Cli.Tests.Support;
using Dpwa.Peers;
using Dpwa.Ranks;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Sockets;
using Dpwa.Transport.Wire;

namespace Dpwa.Cli.Tests.Check;

/// <summary>Tests what <c>dpwa check</c> says about workers, other programs, and ports on which nothing listens.</summary>
public sealed class CheckTests : CommandTest
{
    private static readonly DpwaOptions Ours = new()
    {
        Workers = [.. new[] { "up", "other", "theirs" }.Select(name => new WorkerAddress(name, "127.0.0.1", 0))],
        Cluster = "ours",
        Timeout = TimeSpan.FromMinutes(1),
    };

    [Fact]
    public async Task Check_reports_each_workers_state_with_advice_for_problems()
    {
        await using DpwaConnection up = new("up", Ours), other = new("other", Ours);
        await using var theirs = new DpwaConnection("theirs", Ours with { Cluster = "theirs" });
        up.UpdateSend([1, 2, 3], loss: 1);
        byte[] http = "HTTP/1.1 400 Bad Request\r\n"u8.ToArray().Concat(new byte[200]).ToArray();
        await using FixedResponseServer web = new(http), half = new(http[..20]), closes = new([]);
        await using FixedResponseServer newer = new(Answer(clock: 1, version: 200)), broken = new(Answer(clock: double.NaN, version: null));
        int free = FreePorts.FindRange(IPAddress.Loopback, 2);
        (string Name, string Address, string State, string Advice)[] workers =
        [
            // It listens at one of the addresses of this name.
            ("up", $"host: localhost, port: {PortOf(up.ListenEndPoint)}", "running", ""),
            ("wrong", At(other.ListenEndPoint), "mismatch", "configurations disagree on names or addresses."),
            ("theirs", At(theirs.ListenEndPoint), "mismatch", "A worker of another cluster is using"),
            ("web", At(web.EndPoint), "mismatch", "does not speak the Dpwa protocol"),
            ("half", At(half.EndPoint), "mismatch", "does not speak the Dpwa protocol"),
            ("closes", At(closes.EndPoint), "mismatch", "has reached its connection limit"),
            ("newer", At(newer.EndPoint), "mismatch", "protocol version 200"),
            ("broken", At(broken.EndPoint), "mismatch", "Another program or a different version of Dpwa is listening"),
            ("down", $"host: 127.0.0.1, port: {free}", "notRunning", ""),
            ("elsewhere", $"host: localhost, port: {free + 1}, listen: 192.0.2.1", "cannotListen", "is not an address of this machine"),
            ("lost", "host: no-such-host.invalid, port: 1", "unresolved", "host 'no-such-host.invalid'"),
        ];
        Folder.Write(
            "dpwa.yaml",
            $"cluster: ours\nworkers:\n{string.Concat(workers.Select(worker => $"  - {{name: {worker.Name}, {worker.Address}}}\n"))}");

        Command check = await DpwaAsync("check", "--timeout", "60", "--json");

        JsonElement answer = JsonDocument.Parse(check.OutputText).RootElement;
        Assert.Equal((1, false), (check.ExitCode, answer.GetProperty("ok").GetBoolean()));
        JsonElement[] reports = answer.GetProperty("workers").EnumerateArray().ToArray();
        Assert.All(workers.Zip(reports), pair =>
        {
            ((string Name, string Address, string State, string Advice) worker, JsonElement report) = pair;
            Assert.Equal((worker.Name, worker.State), (report.GetProperty("name").GetString(), report.GetProperty("state").GetString()));
            string advice = string.Join(' ', report.GetProperty("advice").EnumerateArray());
            Assert.Equal(worker.Advice.Length == 0, advice.Length == 0);
            Assert.Contains(worker.Advice, advice);
        });
    }

    [Fact]
    public async Task Check_running_shows_the_model_and_fails_once_the_worker_has_exited()
    {
        await using var worker = new DpwaConnection("up", Ours with { Cluster = "" });
        Folder.Write("dpwa.yaml", $"workers:\n  - {{name: up, {At(worker.ListenEndPoint)}}}\n");

        Command before = await DpwaAsync("check", "--running", "--timeout", "60");
        worker.UpdateSend([1, 2, 3], loss: 1);
        worker.UpdateSend([1, 2, 3], loss: 1);
        Command after = await DpwaAsync("check", "--running", "--timeout", "60");
        await worker.DisposeAsync();
        Command late = await DpwaAsync("check", "--running");

        Assert.Equal((0, 0, 1), (before.ExitCode, after.ExitCode, late.ExitCode));
        Assert.Matches(@"\| up .*\| running +\| none yet +\|", before.OutputText);
        Assert.Matches(@"\| up .*\| running +\| [0-9a-f]{16} +\|", after.OutputText);
    }

    [Theory]
    [InlineData("")]
    [InlineData("cluster_key: {file: cluster.key}\n")]
    public async Task An_unresponsive_program_is_queried_once(string encryption)
    {
        if (encryption.Length > 0) await EncryptionGuide.CreateKeysAsync(Folder.Location);
        using var silent = new TcpListener(IPAddress.Loopback, 0);
        silent.Start();
        Folder.Write("dpwa.yaml", $"{encryption}workers:\n  - {{name: silent, {At(silent.LocalEndpoint)}}}\n");

        Command check = await DpwaAsync("check", "--timeout", "1");

        Assert.Equal(1, check.ExitCode);
        Assert.Contains("accepts connections but does not respond", check.OutputText);
        int asked = 0;
        for (; silent.Pending(); asked++) (await silent.AcceptSocketAsync(TestContext.Current.CancellationToken)).Dispose();
        Assert.Equal(1, asked);
    }

    [Fact]
    public async Task Every_configuration_error_has_a_line_number()
    {
        Folder.Write("bad.yaml", "workers:\n  - {name: w1, host: localhost, port: 99999}\nfetch_probabilty: 1\n");

        Command check = await DpwaAsync("check", "--config", "bad.yaml");

        Assert.Equal(2, check.ExitCode);
        Assert.Equal(["bad.yaml:2", "bad.yaml:3"], check.Error.All.Select(line => string.Join(':', line.Split(':')[..2])));
    }

    [Fact]
    public async Task A_file_with_only_settings_is_valid_if_its_key_exists()
    {
        Folder.Write("dpwa.yaml", "method: sparse\ncluster_key: {file: cluster.key}\n");
        Assert.Contains("cluster.key: the file does not exist", (await DpwaAsync("check")).ErrorText);

        await EncryptionGuide.CreateKeysAsync(Folder.Location);

        Assert.Equal(0, (await DpwaAsync("check")).ExitCode);
        Assert.Equal(1, (await DpwaAsync("check", "--running")).ExitCode);
    }

    private static byte[] Answer(double clock, byte? version)
    {
        var envelope =
            new Envelope { Type = MessageType.Greeting, Cluster = NameHash.Of("ours"), Sender = NameHash.Of("broken"), Request = 1 };
        using var encoded = EncodedMessage.Of(envelope, sender: null, new Greeting("broken", clock));
        byte[] bytes = encoded.Bytes.ToArray();
        bytes[4] = version ?? bytes[4];
        return bytes;
    }

    private static string At(EndPoint endPoint) => $"host: 127.0.0.1, port: {PortOf(endPoint)}";

    private static int PortOf(EndPoint endPoint) => ((IPEndPoint)endPoint).Port;
}
