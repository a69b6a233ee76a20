using Dpwa.Membership;

namespace Dpwa.Tests.Membership;

/// <summary>Groups that were cut off from each other may each have saved a final model. All must then name the same one.</summary>
public class SavedResultTests
{
    private static readonly SavedResult Usual = new(new FinalId(Nonce: 5, Amount: 0.5, Workers: 2, IsComplete: false), "w1", "a", [1]);

    [Theory]
    [InlineData(1, 0.5, 2, true)]
    [InlineData(1, 0.6, 1, false)]
    [InlineData(1, 0.5, 3, false)]
    [InlineData(6, 0.5, 2, false)]
    public void Both_sides_choose_the_better_model_or_else_the_larger_nonce(uint nonce, double amount, int workers, bool isComplete)
    {
        var winner = new SavedResult(new FinalId(nonce, amount, workers, isComplete), "w2", "b", [2]);
        Assert.Same(winner, Usual.Join(winner));
        Assert.Same(winner, winner.Join(Usual));
    }
}
