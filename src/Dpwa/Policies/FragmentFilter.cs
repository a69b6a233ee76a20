using Dpwa.Averaging;
using Dpwa.Model;

namespace Dpwa.Policies;

/// <summary>
/// Applies the <see cref="OutlierFilter"/> to the range of an exchange. Norms and distances differ between blocks by orders
/// of magnitude, so a fragment is first extrapolated to the whole model, assuming that all blocks deviate from their
/// history by the same factor.
/// </summary>
internal sealed class FragmentFilter(OutlierFilter filter, int blocks)
{
    /// <summary>The usual squared distance and norm of each block; a norm of 0 while there is no history.</summary>
    private readonly (double Distance, double Size)[] _usual = new (double, double)[blocks];

    /// <summary>
    /// Whether a block has been exchanged before. Its first distance is ignored, because during warm-up the next can be 30
    /// times as large.
    /// </summary>
    private readonly bool[] _hasCrossed = new bool[blocks];

    /// <summary>The fragment for which a peer is rejected, and its squared distance. Only that fragment can clear the peer.</summary>
    private readonly Dictionary<ulong, (ModelRange Range, double Squared)> _rejected = [];

    /// <summary>Judges a range that is about to be averaged.</summary>
    /// <param name="average">The range of both models.</param>
    /// <param name="encounter">The context of the exchange.</param>
    /// <param name="squared">Receives the squared distance of the whole models, extrapolated from the range.</param>
    public Verdict Judge(StreamingAverage average, in Encounter encounter, out double squared)
    {
        ModelRange range = average.Range;
        if (_rejected.TryGetValue(encounter.Peer, out (ModelRange Range, double Squared) reason) && !reason.Range.Overlaps(range))
        {
            squared = reason.Squared;
            if (filter.TryRejectAgain(encounter.Peer))
                return Verdict.PeerIsOutlier;

            // The rejection has expired, but this fragment must still pass the norm check.
            return JudgeNorm(average.Measure(), range);
        }

        squared = average.SquaredDistance;
        Verdict verdict = Verdict.Accept;
        if (range.Blocks >= blocks)
        {
            if (!filter.TryAccept(squared, encounter.Peer, encounter.HasJumped))
                verdict = filter.Judge(average.Measure(), encounter);
        }
        else
        {
            ModelDistance fragment = average.Measure();
            ModelDistance? whole = Extrapolate(fragment, range);
            verdict = whole is null ? JudgeNorm(fragment, range) : filter.Judge(whole.Value, encounter);
            squared = whole?.Squared ?? squared;
        }

        if (verdict == Verdict.PeerIsOutlier)
            _rejected[encounter.Peer] = (range, squared);
        else
            _rejected.Remove(encounter.Peer);
        if (verdict is Verdict.Accept or Verdict.Tolerate && !encounter.MayHideJump)
            Remember(average.Distances, range, encounter.MayBeFurther);
        return verdict;
    }

    /// <summary>
    /// Judges a fragment by its norm alone. The largest known block norm is a floor, in case this worker's values are still
    /// near 0.
    /// </summary>
    private Verdict JudgeNorm(in ModelDistance fragment, ModelRange range)
    {
        double largest = _usual.Max(block => block.Size);
        return largest > 0 && filter.RejectsNorm(fragment.PeerSize, Math.Max(fragment.OwnSize, largest * range.Blocks))
            ? Verdict.PeerIsOutlier
            : Verdict.Accept;
    }

    /// <summary>Returns the distance of whole models that corresponds to that of a fragment; null if it has no history.</summary>
    private ModelDistance? Extrapolate(in ModelDistance fragment, ModelRange range)
    {
        (double distance, double size, double allDistances, double allSizes) = (0, 0, 0, 0);
        for (int block = 0; block < blocks; block++)
        {
            (allDistances, allSizes) = (allDistances + _usual[block].Distance, allSizes + _usual[block].Size);
            if (range.Contains(block))
                (distance, size) = (distance + _usual[block].Distance, size + _usual[block].Size);
        }

        if (size == 0)
            return null;

        // Cap the factor, so that blocks that rarely change, such as embeddings of rare words, do not look like outliers
        // when they do.
        double sizes = allSizes / size, distances = distance > 0 ? Math.Min(sizes, allDistances / distance) : sizes;
        return new(fragment.Squared * distances, fragment.OwnSize * sizes, fragment.PeerSize * sizes);
    }

    private void Remember(ReadOnlySpan<ModelDistance> measured, ModelRange range, bool isLowerBound)
    {
        for (int block = range.FirstBlock; block < range.EndBlock; block++)
        {
            ((double distance, double size), ModelDistance now) = (_usual[block], measured[block]);
            bool isTelling = (_hasCrossed[block] || range.Blocks >= blocks) && (!isLowerBound || (size > 0 && now.Squared > distance));
            _hasCrossed[block] = true;
            if (isTelling && double.IsFinite(now.Squared + now.OwnSize))
                _usual[block] = (size == 0 ? now.Squared : (distance + now.Squared) / 2, now.OwnSize > 0 ? now.OwnSize : size);
        }
    }
}
