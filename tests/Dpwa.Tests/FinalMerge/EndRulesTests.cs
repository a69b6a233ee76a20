using Dpwa.FinalMerge;
using Dpwa.Membership;

namespace Dpwa.Tests.FinalMerge;

/// <summary>The transitions of the second of three workers. A peer is its stage, followed by the facts that are true of it.</summary>
public class EndRulesTests
{
    private static readonly FinalModel Final = new(new(Nonce: 1, Amount: 1, Workers: 3, IsComplete: true), default, []);

    [Theory]
    [InlineData("Training", "LoopEnded", "Training", "Training", "Finished")]
    [InlineData("Finished", "MergeIsDue", "Finished", "Finished", "Finished")]
    [InlineData("Finished", "MergeIsDue", "Training", "Finished", "Saver")]
    [InlineData("Finished", "MergeIsDue", "Saver dead", "Finished", "Saver")]
    [InlineData("Finished", "MergeIsDue", "Standby", "Finished", "Saver")]
    [InlineData("Finished", "MergeIsDue", "Finished dead", "Saver", "Finished")]
    [InlineData("Finished", "MergeIsDue", "Finished dead cut-off", "Finished", "Finished")]
    [InlineData("Saver", "MeanIsReady", "Finished", "Finished", "Saver")]
    [InlineData("Saver", "MeanIsReady", "Saver", "Finished", "Finished")]
    [InlineData("Saver", "MeanIsReady", "Finished", "Saver", "Saver")]
    [InlineData("Saver", "MeanIsReady", "Finished", "Saver announced", "Finished")]
    [InlineData("Saver", "MeanIsReady", "Finished", "Finished cut-off", "Finished")]
    [InlineData("Finished", "ResultArrived", "Saver announced", "Finished", "Standby")]
    [InlineData("Finished", "ResultArrived", "Saver announced dead", "Standby", "Saver")]
    [InlineData("Finished", "ResultArrived", "Saver announced dead saved", "Standby", "Standby")]
    [InlineData("Finished", "ResultArrived", "Left announced dead", "Standby", "Standby")]
    [InlineData("Finished", "ResultArrived", "Standby", "Saver announced dead", "Standby")]
    [InlineData("Standby", "SaveIsDue", "Saver", "Standby", "Standby")]
    [InlineData("Standby", "SaveIsDue", "Saver dead", "Standby", "Saver")]
    [InlineData("Standby", "SaveIsDue", "Resigned", "Standby", "Saver")]
    [InlineData("Standby", "SaveIsDue", "Training", "Standby", "Saver")]
    [InlineData("Standby", "SaveIsDue", "Resigned", "Saver", "Standby")]
    [InlineData("Standby", "SaveIsDue", "Standby", "Saver dead", "Standby")]
    [InlineData("Standby", "SaveIsDue", "Finished", "Saver dead", "Standby")]
    [InlineData("Resigned", "SaveIsDue", "Resigned", "Resigned", "Saver")]
    [InlineData("Resigned", "SaveIsDue", "Resigned", "Saver", "Standby")]
    [InlineData("Saver", "SaveIsDue", "Standby", "Standby", "Saver")]
    [InlineData("Saver", "SaveIsDue", "Saver", "Standby", "Saver")]
    [InlineData("Saver", "SaveIsDue", "Standby", "Saver", "Standby")]
    [InlineData("Saver", "SaveFailed", "Standby", "Standby", "Resigned")]
    [InlineData("Standby", "SaveFailed", "Saver", "Standby", "Standby")]
    [InlineData("Training", "GaveUp", "Training", "Training", "Left")]
    [InlineData("Finished", "GaveUp", "Training", "Training", "Left")]
    [InlineData("Left", "Rejoined", "Training", "Training", "Training")]
    public void An_event_leads_to_the_next_stage(string from, string happened, string lower, string higher, string to) =>
        Assert.Equal(to, $"{EndRules.Next(RecordOf(self: 1, lower, from, higher), Enum.Parse<EndEvent>(happened))}");

    /// <summary>The successor must not depend on which worker reaches its save first.</summary>
    [Fact]
    public void Workers_with_the_same_record_never_take_the_role_together()
    {
        string[] stages = ["Training", "Finished", "Saver", "Saver dead", "Standby"];
        foreach (string[] workers in from a in stages from b in stages from c in stages select new[] { a, b, c })
        {
            foreach (EndEvent happened in Enum.GetValues<EndEvent>())
            {
                int takers = workers.Where((stage, self) =>
                    stage is not ("Saver" or "Saver dead") && EndRules.Next(RecordOf(self, workers), happened) == RunStage.Saver).Count();
                Assert.InRange(takers, 0, workers.Contains("Saver") ? 0 : 1);
            }
        }
    }

    private static MergeView RecordOf(int self, params string[] workers)
    {
        string[][] words = [.. workers.Select(worker => worker.Split(' '))];
        WorkerEntry[] all = [.. words.Select((facts, rank) => new WorkerEntry($"w{rank + 1}", rank)
        {
            Stage = Enum.Parse<RunStage>(facts[0]),
            Announced = facts.Contains("announced") ? Final : null,
        })];
        SavedResult? saved = With("saved") is [var saver] ? new(Final.Id, saver.Name, "", [1]) : null;
        var members = new MembershipSnapshot(all[self], [.. all.Except([all[self]])]) { Saved = saved, WithoutRoute = With("cut-off") };
        return new MergeView(members, Awaited: [.. members.Peers.Except(With("dead"))], Gone: With("dead"));

        WorkerEntry[] With(string fact) => Array.FindAll(all, one => words[one.Rank].Contains(fact));
    }
}
