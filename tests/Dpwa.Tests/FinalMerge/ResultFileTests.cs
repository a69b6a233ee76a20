using Dpwa.FinalMerge;
using Dpwa.Membership;
using Dpwa.Tests.Shared;

namespace Dpwa.Tests.FinalMerge;

/// <summary>A worker that has met nobody finds the model of two workers of run 1 at its path.</summary>
public class ResultFileTests
{
    [Theory]
    [InlineData(0.5, 1, 1.0, 1, true)]
    [InlineData(0.5, 2, 1.0, 1, true)]
    [InlineData(0.5, 1, 0.4, 3, false)]
    [InlineData(1.0, 1, 1.0, 1, false)]
    [InlineData(1.0, 1, 1.0, 2, false)]
    [InlineData(1.0, 1, 1.0, 3, true)]
    [InlineData(1.0, 2, 1.0, 3, false)]
    public void Only_a_better_model_replaces_the_file(double saved, uint run, double progress, int workers, bool replaces)
    {
        using var folder = new TemporaryFolder();
        Save("w1", run: 1, new(Nonce: 1, saved, Workers: 2, saved == 1));

        Assert.Equal(folder[replaces ? "model.pt" : "model.w2.pt"], Save("w2", run, new(Nonce: 3, progress, workers, progress == 1)));
        Assert.Equal(replaces ? "w2" : "w1", File.ReadAllText(folder["model.pt"]));

        string Save(string worker, uint run, FinalId id)
        {
            var file = new ResultFile(worker, run, hasMetNobody: true, needsNote: () => true, pause: () => { });
            File.WriteAllText(file.TemporaryFor(folder["model.pt"]), worker);
            return file.Claim(folder["model.pt"], file.TemporaryFor(folder["model.pt"]), id);
        }
    }

    [Theory]
    [InlineData("model.weights.h5", "model.w2.weights.h5")]
    [InlineData("llama-3.1.tar.gz", "llama-3.1.w2.tar.gz")]
    [InlineData("model", "model.w2")]
    public void The_temporary_name_and_the_name_beside_a_better_model_keep_all_suffixes(string name, string beside)
    {
        using var folder = new TemporaryFolder();
        File.WriteAllText(folder[name], "of the peers");
        var file = new ResultFile("w2", run: 1, hasMetNobody: true, needsNote: () => false, pause: () => { });
        string temporary = file.TemporaryFor(folder[name]);
        File.WriteAllText(temporary, "own");

        Assert.EndsWith(name, temporary, StringComparison.Ordinal);
        Assert.NotEmpty(Path.GetFileNameWithoutExtension(temporary));
        Assert.Equal(folder[beside], file.Claim(folder[name], temporary, new FinalId(Nonce: 1, 1.0, Workers: 1, IsComplete: true)));
    }
}
