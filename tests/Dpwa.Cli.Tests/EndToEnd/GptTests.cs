using System.Text.RegularExpressions;
using Dpwa.Checkpoints;
using Dpwa.Cli.Tests.Support;

namespace Dpwa.Cli.Tests.EndToEnd;

/// <summary>
/// Runs examples/Gpt as docs/guides/spot.md does. Each machine has its own folder, so only the relay carries the model over.
/// </summary>
public sealed class GptTests : TokenTest
{
    private const string Sentence = "workers gossip with peers. ";

    private static readonly string Program = Path.Combine(
        AppContext.BaseDirectory.Replace(Path.Combine("tests", "Dpwa.Cli.Tests"), Path.Combine("examples", "Gpt")), "Gpt.dll");

    [Fact]
    [Slow]
    public async Task New_workers_continue_after_all_were_killed_and_the_pulled_model_writes_the_savers_text()
    {
        File.WriteAllText(Folder["text"], string.Concat(Enumerable.Repeat(Sentence, 1500)));
        string token = NewToken(workers: 2);
        await using DpwaProcess relay = StartOn("relay", "relay", token, "--keep", "runs", "--save-every", "1");
        await using (DpwaProcess lost = Train("lost", token, hook: DpwaProcess.Worker))
        {
            Task saved = relay.Output.FirstAsync(line => Regex.IsMatch(line, @"Saved the model.*\(step [\d,]{2,} of"));
            Assert.Same(saved, await Task.WhenAny(saved, lost.ExitCodeAsync()));
        }

        Assert.InRange(double.Parse(await PullAsync(token, "dpwa.progress")), 0.04, 0.5);

        await using DpwaProcess next = Train("next", token, hook: "");

        Assert.Equal(0, await next.ExitCodeAsync());
        Assert.Matches("continues.* relay", next.OutputText + next.ErrorText);
        Assert.Equal("true", await PullAsync(token, "dpwa.final"));
        string kept = Directory.GetFiles(Folder["runs"], "*.safetensors", SearchOption.AllDirectories).MinBy(path => path.Length)!;
        string[] texts = await Task.WhenAll(new[] { "next/gpt.safetensors", "pulled.safetensors", kept }.Select(SampleAsync));
        Assert.InRange(TrigramPrecision(Assert.Single(texts.Distinct())), 0.6, 1);
        Assert.Equal(WeightsIn(Folder["next/gpt.safetensors"]), WeightsIn(Folder["pulled.safetensors"]));
    }

    /// <summary>Sampled text has typos, so any one phrase may be missing. It scores 0.8 to 0.9, and 0.01 after one epoch.</summary>
    private static double TrigramPrecision(string text) => Enumerable.Range(0, text.Length - 2)
        .Average(start => (Sentence + Sentence).Contains(text.Substring(start, 3), StringComparison.Ordinal) ? 1 : 0);

    private static Dictionary<string, byte[]> WeightsIn(string path)
    {
        using var file = new CheckpointFile(path);
        return file.Tensors.Where(one => !one.Name.StartsWith("dpwa.", StringComparison.Ordinal)).ToDictionary(one => one.Name, one =>
        {
            byte[] bytes = new byte[one.ByteLength];
            file.ReadStart(one, bytes);
            return bytes;
        });
    }

    private DpwaProcess Train(string machine, string token, string hook) => DpwaProcess.StartCommand(
        Directory.CreateDirectory(Folder[machine]).FullName, Home(machine),
        "dotnet", DpwaProcess.PathOf("Dpwa.Cli.dll"), "run", "--join", token, "--local", "2", "--no-pin", "--",
        "env", "OMP_NUM_THREADS=1", $"DOTNET_STARTUP_HOOKS={hook}", "dotnet", Program, "train", Folder["text"]);

    /// <summary>Returns an entry of the pulled file's metadata.</summary>
    private async Task<string> PullAsync(string token, string key)
    {
        await using DpwaProcess pull = StartOn("home", "pull", token, "pulled.safetensors");
        Assert.Equal(0, await pull.ExitCodeAsync());
        using var file = new CheckpointFile(Folder["pulled.safetensors"]);
        return file.Texts[key];
    }

    private async Task<string> SampleAsync(string model)
    {
        await using var sample =
            DpwaProcess.StartCommand(Folder.Location, new() { ["OMP_NUM_THREADS"] = "1" }, "dotnet", Program, "sample", model, "work");
        Assert.Equal(0, await sample.ExitCodeAsync());
        return sample.OutputText;
    }
}
