using System.Net;
using System.Text.Json;
using Dpwa.Cli.Tests.Support;
using Dpwa.Tests.Shared;

namespace Dpwa.Cli.Tests.Docs;

/// <summary>Tests the key and the certificates that docs/guides/encryption.md creates.</summary>
public sealed class EncryptionGuideTests : CommandTest
{
    [Fact]
    public async Task Workers_and_check_authenticate_with_the_certificates_of_the_guide()
    {
        await EncryptionGuide.CreateKeysAsync(Folder.Location);
        await using DpwaConnection w1 = Start("w1");
        w1.UpdateSend([3], loss: 1);
        await using DpwaConnection w2 = Start("w2");
        w2.AddPeer(new("w1", "127.0.0.1", PortOf(w1)));
        w1.AddPeer(new("w2", "127.0.0.1", PortOf(w2)));
        UpdateResult result = await Exchanges.NextAsync(w2, [1]);
        Assert.True(result.Outcome == UpdateOutcome.Averaged, result.Reason);

        Configure(PortOf(w1), PortOf(w2), "tls: certs\n");
        Command asOperator = await DpwaAsync("check", "--running", "--timeout", "60");
        foreach (string gone in new[] { "operator.key", "w1.key" }) File.Delete(Folder[Path.Combine("certs", gone)]);
        Command asWorker = await DpwaAsync("check", "--running", "--timeout", "60");
        File.Delete(Folder[Path.Combine("certs", "w2.key")]);
        Command asNobody = await DpwaAsync("check");
        Assert.Equal((0, 0, 2), (asOperator.ExitCode, asWorker.ExitCode, asNobody.ExitCode));
        Assert.Contains("this machine has no certificate and key for the operator or for a worker", asNobody.ErrorText);
        Assert.DoesNotContain(w1.Peers, peer => peer.Name == "operator");
    }

    [Fact]
    public async Task Check_with_the_key_of_the_guide_reports_a_worker_without_encryption()
    {
        var options = new DpwaOptions { Workers = [new("w1", "127.0.0.1", 0)], Timeout = TimeSpan.FromMinutes(1), TrustedNetwork = true };
        await using var worker = new DpwaConnection("w1", options);
        await EncryptionGuide.CreateKeysAsync(Folder.Location);
        Folder.Write(
            "dpwa.yaml", $"workers: [{{name: w1, host: 127.0.0.1, port: {PortOf(worker)}}}]\ncluster_key: {{file: cluster.key}}\n");

        Command check = await DpwaAsync("check", "--timeout", "60", "--json");

        JsonElement report = JsonDocument.Parse(check.OutputText).RootElement.GetProperty("workers")[0];
        Assert.Equal((1, "authFailed"), (check.ExitCode, report.GetProperty("state").GetString()));
        Assert.Contains("has no key, but the local configuration requires one", $"{report.GetProperty("advice")}");
    }

    private void Configure(int first, int second, string tls) => Folder.Write(
        "dpwa.yaml", $"workers: [{{name: w1, host: 127.0.0.1, port: {first}}}, {{name: w2, host: 127.0.0.1, port: {second}}}]\n{tls}");

    private DpwaConnection Start(string name) => new(name, new DpwaOptions
    {
        Workers = [new(name, "127.0.0.1", 0)],
        Tls = TlsOptions.Folder(Folder["certs"]),
        Timeout = TimeSpan.FromSeconds(60),
    });

    private static int PortOf(DpwaConnection worker) => ((IPEndPoint)worker.ListenEndPoint).Port;
}
