using Dpwa.Cluster.Membership;
using Dpwa.Run.Ending;

namespace Dpwa.Tests.Run.Ending;

/// <summary>The transitions of the second of three workers. A peer is its stage, followed by the facts that are true of it.</summary>
public class EndRulesTests
{
    private static readonly FinalModel Final = new(new(Nonce: 1, Progress: 1, Workers: 3, IsComplete: true), default, []);

    [Theory]
    [InlineData("Training", "LoopEnded", "Training", "Training", "Finished")]
    [InlineData("Finished", "MergeIsDue", "Finished", "Finished", "Finished")]
    [InlineData("Finished", "MergeIsDue", "Training", "Finished", "Main")]
    [InlineData("Finished", "MergeIsDue", "Main dead", "Finished", "Main")]
    [InlineData("Finished", "MergeIsDue", "Standby", "Finished", "Main")]
    [InlineData("Finished", "MergeIsDue", "Finished dead", "Main", "Finished")]
    [InlineData("Finished", "MergeIsDue", "Finished dead cut-off", "Finished", "Finished")]
    [InlineData("Main", "MeanIsReady", "Finished", "Finished", "Main")]
    [InlineData("Main", "MeanIsReady", "Main", "Finished", "Finished")]
    [InlineData("Main", "MeanIsReady", "Finished", "Main", "Main")]
    [InlineData("Main", "MeanIsReady", "Finished", "Main announced", "Finished")]
    [InlineData("Main", "MeanIsReady", "Finished", "Finished cut-off", "Finished")]
    [InlineData("Finished", "ResultArrived", "Main announced", "Finished", "Standby")]
    [InlineData("Finished", "ResultArrived", "Main announced dead", "Standby", "Main")]
    [InlineData("Finished", "ResultArrived", "Main announced dead saved", "Standby", "Standby")]
    [InlineData("Finished", "ResultArrived", "Left announced dead", "Standby", "Standby")]
    [InlineData("Finished", "ResultArrived", "Standby", "Main announced dead", "Standby")]
    [InlineData("Standby", "SaveIsDue", "Main", "Standby", "Standby")]
    [InlineData("Standby", "SaveIsDue", "Main dead", "Standby", "Main")]
    [InlineData("Standby", "SaveIsDue", "Resigned", "Standby", "Main")]
    [InlineData("Standby", "SaveIsDue", "Training", "Standby", "Main")]
    [InlineData("Standby", "SaveIsDue", "Resigned", "Main", "Standby")]
    [InlineData("Standby", "SaveIsDue", "Standby", "Main dead", "Standby")]
    [InlineData("Standby", "SaveIsDue", "Finished", "Main dead", "Standby")]
    [InlineData("Resigned", "SaveIsDue", "Resigned", "Resigned", "Main")]
    [InlineData("Resigned", "SaveIsDue", "Resigned", "Main", "Standby")]
    [InlineData("Main", "SaveIsDue", "Standby", "Standby", "Main")]
    [InlineData("Main", "SaveIsDue", "Main", "Standby", "Main")]
    [InlineData("Main", "SaveIsDue", "Standby", "Main", "Standby")]
    [InlineData("Main", "SaveFailed", "Standby", "Standby", "Resigned")]
    [InlineData("Standby", "SaveFailed", "Main", "Standby", "Standby")]
    [InlineData("Training", "GaveUp", "Training", "Training", "Left")]
    [InlineData("Finished", "GaveUp", "Training", "Training", "Left")]
    [InlineData("Left", "Rejoined", "Training", "Training", "Training")]
    public void An_event_leads_to_the_next_stage(string from, string happened, string lower, string higher, string to) =>
        Assert.Equal(to, $"{EndRules.Next(RecordOf(self: 1, lower, from, higher), Enum.Parse<EndEvent>(happened))}");

    /// <summary>The successor must not depend on which worker reaches its save first.</summary>
    [Fact]
    public void Workers_with_the_same_record_never_take_the_role_together()
    {
        string[] stages = ["Training", "Finished", "Main", "Main dead", "Standby"];
        foreach (string[] workers in from a in stages from b in stages from c in stages select new[] { a, b, c })
        {
            foreach (EndEvent happened in Enum.GetValues<EndEvent>())
            {
                int takers = workers.Where((stage, self) =>
                    stage is not ("Main" or "Main dead") && EndRules.Next(RecordOf(self, workers), happened) == RunStage.Main).Count();
                Assert.InRange(takers, 0, workers.Contains("Main") ? 0 : 1);
            }
        }
    }

    private static RecordView RecordOf(int self, params string[] workers)
    {
        string[][] words = [.. workers.Select(worker => worker.Split(' '))];
        WorkerEntry[] all = [.. words.Select((facts, rank) => new WorkerEntry($"w{rank + 1}", rank)
        {
            Stage = Enum.Parse<RunStage>(facts[0]),
            Announced = facts.Contains("announced") ? Final : null,
        })];
        SavedResult? saved = With("saved") is [var saver] ? new(Final.Id, saver.Name, "", [1]) : null;
        return new(all[self], [.. all.Except([all[self], .. With("dead")])], With("dead"), Stop: null, saved) { CutOff = With("cut-off") };

        WorkerEntry[] With(string fact) => Array.FindAll(all, one => words[one.Rank].Contains(fact));
    }
}
