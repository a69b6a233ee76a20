using System.Net;
using System.Text.Json;
using Dpwa.Cli.Tests.Support;
using Dpwa.Tests.Shared;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cli.Tests.Output;

/// <summary>
/// Compares all names in the output of <c>--json</c> with the stored ones, because programs rely on them.
/// </summary>
public sealed class JsonNamesTests : CommandTest
{
    [Fact]
    public async Task The_JSON_fields_of_status_check_and_top_are_stable()
    {
        // w3 has another model, so an exchange with it fails and is reported. w4 exists only in the file, so check has
        // a finding about it.
        int port = FreePorts.FindRange(IPAddress.Loopback, 4);
        var options = new DpwaOptions
        {
            Workers = [.. Enumerable.Range(0, 3).Select(i => new WorkerAddress($"w{i + 1}", "127.0.0.1", port + i))],
            Method = "ad-psgd",
            Transport = TransportChoice.Tcp,
            Timeout = TimeSpan.FromMinutes(1),
            Bootstrap = BootstrapSource.None,
        };
        Folder.Write(
            "dpwa.yaml",
            $"workers:\n{string.Concat(options.Workers.Select(w => $"  - {{name: {w.Name}, host: {w.Host}, port: {w.Port}}}\n"))}  "
                + $"- {{name: w4, host: 127.0.0.1, port: {port + 3}}}\n"
        );
        await using var one = new DpwaConnection("w1", options);
        await using var two = new DpwaConnection("w2", options);
        float[] x = [1, 2], y = [3, 4];
        await Exchanges.NextAsync(two, y);
        one.RemovePeer("w2");
        await using (var three = new DpwaConnection("w3", options with { Workers = [options.Workers[2]] }))
        {
            three.UpdateSend([5], 1);
            Assert.Equal(UpdateOutcome.Rejected, (await Exchanges.NextAsync(one, x)).Outcome);
        }

        one.AddPeer(options.Workers[1]);
        await Exchanges.UntilAveragedAsync(one, x);

        Command status = await DpwaAsync("status", "--json", "--timeout", "60");
        Snapshot.Matches("json-status", Names(status.OutputText));
        Command check = await DpwaAsync("check", "--json", "--timeout", "60");
        Snapshot.Matches("json-check", Names(check.OutputText));

        // The output includes events.
        await using DpwaProcess top = StartDpwa("top", "--json", "--interval", "0.1", "--timeout", "60");
        await top.Output.FirstAsync(_ => true);
        await two.DisposeAsync();
        Snapshot.Matches("json-top", Names(await top.Output.FirstAsync(line => line.Contains("\"events\":[{", StringComparison.Ordinal))));
    }

    [Fact]
    public async Task The_JSON_fields_of_run_events_are_stable()
    {
        TestLimits.NeedsLinux();

        Command run = await DpwaAsync("run", "--workers", "2", "--json", "--", "sh", "-c", "echo \"{\\\"a\\\":1}\"; echo b");

        await using DpwaProcess background = await DpwaProcess.RunAsync(
            Folder.Location, "run", "--workers", "1", "--json", "--detach", "--", "sh", "-c", "sleep 60");
        Command stop = await DpwaAsync("stop");

        ILookup<string?, string> events = run
            .Output.All.Concat(background.Output.All)
            .ToLookup(line => JsonDocument.Parse(line).RootElement.GetProperty("event").GetString());
        Snapshot.Matches(
            "json-run",
            string.Join("\n\n", events.OrderBy(all => all.Key, StringComparer.Ordinal).Select(all => $"{all.Key}:\n{Names([.. all])}")));
    }

    /// <summary>Returns the path of each name. All items of a list share one path.</summary>
    private static string Names(params string[] documents)
    {
        var names = new SortedSet<string>(StringComparer.Ordinal);
        foreach (string document in documents) Walk(JsonDocument.Parse(document).RootElement, "");
        return string.Join('\n', names);

        void Walk(JsonElement element, string path)
        {
            if (element.ValueKind is JsonValueKind.Array)
            {
                foreach (JsonElement item in element.EnumerateArray()) Walk(item, $"{path}[]");
            }
            else if (element.ValueKind is JsonValueKind.Object)
            {
                foreach (JsonProperty property in element.EnumerateObject())
                {
                    names.Add($"{path}.{property.Name}".TrimStart('.'));
                    Walk(property.Value, $"{path}.{property.Name}");
                }
            }
        }
    }
}
