namespace Dpwa.Membership;

/// <summary>The confirmed saves of a final model.</summary>
/// <param name="Model">The model.</param>
/// <param name="Worker">The worker that has saved it to <paramref name="Path"/>.</param>
/// <param name="Path">The first file or folder, on that worker's machine; empty if its program has not told it.</param>
/// <param name="Saves">The keys of the saves whose write has returned, in descending order.</param>
internal sealed record SavedResult(FinalId Model, string Worker, string Path, uint[] Saves)
{
    /// <summary>The number of saves that are remembered. A save that is forgotten is repeated by the next worker.</summary>
    public const int MaxSaves = 64;

    /// <summary>Returns the result that includes the saves of another, or this instance if those add nothing.</summary>
    public SavedResult Join(SavedResult other)
    {
        if (other.Model.Nonce != Model.Nonce)
            return WinnerAgainst(other);

        uint[] saves = [.. Saves.Union(other.Saves).OrderDescending().Take(MaxSaves)];
        if (saves.SequenceEqual(Saves))
            return this;
        SavedResult withPath = Path.Length == 0 ? other : this;
        return withPath with { Saves = saves };
    }

    /// <summary>Chooses between two different models. The nonce breaks a tie, so that all workers choose the same one.</summary>
    private SavedResult WinnerAgainst(SavedResult other)
    {
        if (other.Model.Progress.IsAheadOf(Model.Progress))
            return other;
        if (Model.Progress.IsAheadOf(other.Model.Progress))
            return this;
        return other.Model.Nonce > Model.Nonce ? other : this;
    }
}
