using System.Net;
using System.Text.Json;
using Dpwa.Cli.Tests.Support;
using Dpwa.Tests.Shared;

namespace Dpwa.Cli.Tests;

/// <summary>Tests <c>dpwa cert</c>, and a cluster that uses its certificates.</summary>
public sealed class CertCommandTests : CommandTest
{
    private const UnixFileMode OwnerOnly = UnixFileMode.UserRead | UnixFileMode.UserWrite;

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task Two_workers_exchange_and_are_checked_by_the_certificates_of_the_folder()
    {
        Configure(1, 2);
        Command cert = await DpwaAsync("cert", "certs");

        Assert.True(cert.ExitCode == 0, cert.ErrorText);
        Assert.Contains("Keep certs/authority.key private", cert.OutputText.Replace('\\', '/'));
        Assert.Contains("Add 'tls: certs' to dpwa.yaml.", cert.OutputText);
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

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task Check_says_why_it_is_not_let_in()
    {
        await using var worker = new DpwaConnection("w1", new DpwaOptions { Workers = [new("w1", "127.0.0.1", 0)] });
        Command made = await DpwaAsync("cert", "--cluster-key", "cluster.key");
        Folder.Write(
            "dpwa.yaml", $"workers: [{{name: w1, host: 127.0.0.1, port: {PortOf(worker)}}}]\ncluster_key: {{file: cluster.key}}\n");

        Command check = await DpwaAsync("check", "--timeout", "60", "--json");

        JsonElement report = JsonDocument.Parse(check.OutputText).RootElement.GetProperty("workers")[0];
        Assert.Equal((1, "stranger"), (check.ExitCode, report.GetProperty("state").GetString()));
        Assert.Contains(
            "has neither 'tls' nor 'cluster_key', but the local configuration requires encryption", $"{report.GetProperty("advice")}");
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task A_cluster_key_is_new_each_time_its_owners_only_and_not_overwritten_by_mistake()
    {
        Command first = await DpwaAsync("cert", "--cluster-key", "cluster.key");
        string key = await File.ReadAllTextAsync(Folder["cluster.key"], TestContext.Current.CancellationToken);
        Command refused = await DpwaAsync("cert", "--cluster-key", "cluster.key");
        string same = await File.ReadAllTextAsync(Folder["cluster.key"], TestContext.Current.CancellationToken);
        Command forced = await DpwaAsync("cert", "--cluster-key", "cluster.key", "--force", "--json");
        string other = await File.ReadAllTextAsync(Folder["cluster.key"], TestContext.Current.CancellationToken);

        Assert.Equal((0, 2, 0), (first.ExitCode, refused.ExitCode, forced.ExitCode));
        Assert.Matches("^[0-9a-f]{64}\n$", key);
        Assert.Equal(key, same);
        Assert.NotEqual(key, other);
        Assert.DoesNotContain(key.Trim(), first.OutputText + refused.ErrorText);
        Assert.Equal(
            Folder["cluster.key"],
            Path.GetFullPath(JsonDocument.Parse(forced.OutputText).RootElement.GetProperty("clusterKey").GetString()!));
        if (!OperatingSystem.IsWindows()) Assert.Equal(OwnerOnly, File.GetUnixFileMode(Folder["cluster.key"]));
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task Keys_are_their_owners_only_and_certificates_everybodys()
    {
        Assert.SkipWhen(OperatingSystem.IsWindows(), "Windows has no such modes.");
        Configure(1, 2);
        Command cert = await DpwaAsync("cert", "certs");

        Assert.Equal(0, cert.ExitCode);
        if (OperatingSystem.IsWindows()) return;
        foreach (string key in Directory.GetFiles(Folder["certs"], "*.key")) Assert.Equal(OwnerOnly, File.GetUnixFileMode(key));
        Assert.Equal(
            ["authority", "operator", "w1", "w2"],
            Directory.GetFiles(Folder["certs"], "*.pem").Select(Path.GetFileNameWithoutExtension).Order(StringComparer.Ordinal));
        Assert.Equal(4, Directory.GetFiles(Folder["certs"], "*.key").Length);
        Assert.All(Directory.GetFiles(Folder["certs"], "*.pem"), file => Assert.DoesNotContain("PRIVATE KEY", File.ReadAllText(file)));
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task What_is_there_is_kept_unless_it_is_to_be_renewed_for_which_the_key_of_the_authority_must_be_there()
    {
        Configure(1, 2);
        Command first = await DpwaAsync("cert", "certs", "--days", "10");
        Dictionary<string, string> before = Files();
        Folder.Write("dpwa.yaml", "workers: [{name: w1, host: 127.0.0.1, port: 1}, {name: w3, host: 127.0.0.1, port: 2}]\n");
        Command second = await DpwaAsync("cert", "certs", "--json");
        Dictionary<string, string> between = Files();
        Command renewed = await DpwaAsync("cert", "certs", "--renew");
        Dictionary<string, string> after = Files();

        Assert.Equal((0, 0, 0), (first.ExitCode, second.ExitCode, renewed.ExitCode));
        Assert.Contains("Some certificates expire in less than 30 days. Replace them with --renew.", first.OutputText);
        Assert.All(before, file => Assert.Equal(file.Value, between[file.Key]));
        Assert.Equal(before.Keys.Concat(["w3.key", "w3.pem"]).Order(StringComparer.Ordinal), between.Keys.Order(StringComparer.Ordinal));
        JsonElement certificates = JsonDocument.Parse(second.OutputText).RootElement.GetProperty("certificates");
        Assert.Equal(
            [("w1", false), ("w3", true), ("operator", false)],
            certificates.EnumerateArray().Select(each => (each.GetProperty("name").GetString()!, each.GetProperty("isNew").GetBoolean())));
        Assert.Equal(
            ["authority.key", "authority.pem", "w2.key", "w2.pem"],
            after.Where(file => file.Value == between[file.Key]).Select(file => file.Key).Order(StringComparer.Ordinal));

        File.Delete(Folder["certs/authority.key"]);
        Command refused = await DpwaAsync("cert", "certs", "--renew");
        Assert.Equal(2, refused.ExitCode);
        Assert.Contains("Run this command where the authority's key is stored", refused.ErrorText);
    }

    [Theory(Timeout = TestLimits.Milliseconds)]
    [InlineData("Authority")]
    [InlineData("a/b")]
    public async Task A_name_that_is_no_file_is_refused_and_nothing_is_made(string name)
    {
        Folder.Write("dpwa.yaml", $"workers: [{{name: {name}, host: 127.0.0.1, port: 1}}]\n");
        Command cert = await DpwaAsync("cert", "certs");

        Assert.Equal(2, cert.ExitCode);
        Assert.Contains($"The worker name '{name}' cannot be used as a file name.", cert.ErrorText);
        Assert.False(Directory.Exists(Folder["certs"]));
    }

    private void Configure(int first, int second, string tls = "") => Folder.Write(
        "dpwa.yaml", $"workers: [{{name: w1, host: 127.0.0.1, port: {first}}}, {{name: w2, host: 127.0.0.1, port: {second}}}]\n{tls}");

    private DpwaConnection Start(string name) => new(name, new DpwaOptions
    {
        Workers = [new(name, "127.0.0.1", 0)],
        Tls = TlsOptions.Folder(Folder["certs"]),
        Timeout = TimeSpan.FromSeconds(60),
    });

    private Dictionary<string, string> Files() =>
        Directory.GetFiles(Folder["certs"]).ToDictionary(file => Path.GetFileName(file), File.ReadAllText, StringComparer.Ordinal);

    private static int PortOf(DpwaConnection worker) => ((IPEndPoint)worker.ListenEndPoint).Port;
}
