using Dpwa.FinalMerge;
using Dpwa.Monitoring;
using Dpwa.Policies;
using Dpwa.Replication;
using Dpwa.Tensors;

namespace Dpwa.Tests.Faults.Checkers;

/// <summary>Runs and judges the final merge: its model is the mean of all that are no outliers, in every worker that gets it.</summary>
internal sealed class MergeChecker(Evidence evidence)
{
    private readonly ModelValues _values = evidence.Values;
    private readonly int[] _workers = [.. Enumerable.Range(0, evidence.Plan.Workers)];

    /// <summary>The first worker's model when all had recovered from the faults.</summary>
    private readonly double[] _recovered = evidence.Model(0);

    /// <summary>Merges all models, of which some may be far away.</summary>
    /// <param name="outliers">The workers whose live models are far away.</param>
    /// <param name="contribution">Returns the model that a worker merges, once it has begun to.</param>
    public void Merge(int[] outliers, Func<int, double[]> contribution)
    {
        double[][] before = new double[_workers.Length][];
        var results = new MergeResult?[_workers.Length];
        foreach (int worker in _workers)
        {
            evidence.Cluster.FinalMerge(worker, TimeSpan.FromSeconds(20), result => results[worker] = result);
            before[worker] = contribution(worker);
        }

        // A worker that has missed most of the recent messages, or far more than a peer in all, may be left out as well.
        int[] incomplete = [.. _workers.Where(worker => HistoryOf(worker).Version.IsIncomplete || HasMissedMuch(worker))];
        Assert.True(evidence.Plan.HasFaults || incomplete.Length == 0, "without faults, a worker has missed most messages");

        // So may one that has loaded weights alone, and is still far from the others.
        incomplete = [.. incomplete.Union(_workers.Except(outliers).Where(worker => HasLoadedAlone(worker, before)))];
        for (int second = 0; second < 60 && results.Contains(null); second++)
            evidence.Cluster.Run(TimeSpan.FromSeconds(1));
        Assert.All(results, Assert.NotNull);

        double[][] after = [.. _workers.Select(evidence.Model)];
        int[][] missing = [.. results.Select(result => result!.Missing.Select(evidence.IndexOf).Order().ToArray())];
        bool isObvious = outliers is [int outlier] && IsObvious(before, outlier);
        int[][] notInMean =
            [.. results.Select(end => _workers.Where(one => end!.Summary.Workers[one].Contribution != Contribution.Merged).ToArray())];
        bool mustBeAlike = isObvious || outliers.Length == 0 || !MayDisagree(after, notInMean);
        foreach (int worker in _workers)
        {
            int[] included = [.. _workers.Where(one => results[worker]!.Summary.Workers[one].Contribution == Contribution.Merged)];
            if (results[worker]!.HasFinalModel)
                IsMean([.. included.Select(one => before[one])], after[worker], ErrorOfResiduals(worker, included, before));
            else
                _values.Same(before[worker], after[worker], .., $"w{worker} has neither the final model nor its own");
            Assert.True(results[worker] is { HasFinalModel: true } or { Saves: false });
            if (mustBeAlike && results[worker]!.HasFinalModel)
                _values.Same(after[0], after[worker], .., $"w{worker} ends the merge with another model than w0");

            // A sparse run does not judge the workers that it takes nothing from.
            IEnumerable<int> judged = outliers.Intersect(included.Concat(missing[worker]));
            Assert.True(
                (outliers.Length > 0 && !isObvious) || missing[worker].Except(incomplete).SequenceEqual(judged.Except(incomplete)),
                $"the merge leaves out [{string.Join(' ', missing[worker])}] instead of [{string.Join(' ', outliers)}]");
        }

        // Each worker warns once of the missing ones, except that a saver has a line for each reason.
        int warnings = evidence.Plan.Logs.Of(nameof(LogMessages.RunEndedShort)).Count(line => !$"{line}".Contains("The model lacks"));
        int warners = missing.Count(some => some.Length > 0);
        int furtherLines = results
            .Where(result => result is { Saves: true })
            .Sum(saver => saver!.Summary.Missed.CountBy(one => one.Contribution).Skip(1).Count());
        Assert.Equal(warners + furtherLines, warnings);
        evidence.Count(Occurrence.OutlierInMerge, isObvious);
    }

    /// <summary>Returns how far the mean may be off in each value, because residuals are quantized and anchors differ.</summary>
    private double[] ErrorOfResiduals(int worker, int[] included, double[][] models)
    {
        int saver = evidence.Cluster[worker].Worker.Sessions.Current.State.Protocol!.Announcement!.Rank;

        // A saver that is left out, or says that it has missed updates, has copied one of the others.
        bool hasCopied = !included.Contains(saver) || evidence.Plan.Logs.Of(nameof(LogMessages.MergeStartsFromPeer)).Length > 0;
        double[][] errors = [.. (hasCopied ? included : [saver]).Select(owner => ErrorOfResiduals(saver, owner, included, models))];
        return [.. errors[0].Select((_, i) => errors.Max(error => error[i]))];
    }

    private double[] ErrorOfResiduals(int saver, int owner, int[] included, double[][] models)
    {
        double[] error = new double[_values.Count];
        if (ResidualOf(saver) is not { } own)
            return error;
        var codec = new BlockCodec(_values.Layout);
        var request = new BlocksRequest(0, IsResidual: true, 0, _values.Layout.Blocks.Length, BlocksRequest.MaxBytes);
        foreach (int peer in included.Where(peer => peer != owner && ResidualOf(peer) is not null))
        {
            Snapshot model = evidence.Cluster[peer].Worker.Model!.Parts.Replica.Newest!;
            List<ReadOnlyMemory<byte>> sent = codec.TrySplit(request, codec.Encode(request, model, ResidualOf(peer)))!;
            Residual? unquantized = peer == saver ? evidence.Cluster[saver].Worker.Model!.Method.Residual : null;
            foreach ((int index, Piece block) in _values.Layout.Blocks.Index().Where(one => one.Item.Tensor.Role != TensorRole.Statistic))
            {
                (float[] mine, double[] theirs) = (new float[block.Count], new double[block.Count]);
                codec.AddResidual(sent[index].Span, theirs);
                if (unquantized is not null)
                {
                    unquantized.CopyTo(index, mine);
                    theirs = Array.ConvertAll(mine, value => (double)value);
                }

                own.CopyTo(index, mine);
                for (int i = 0, at = _values.FirstOf(index); i < block.Count; i++, at++)
                    error[at] += Math.Abs(models[owner][at] - mine[i] + theirs[i] - models[peer][at]) / included.Length;
            }
        }

        // The copy has replaced the running statistics of the saver.
        foreach ((int index, Piece block) in _values.Layout.Blocks.Index().Where(one => one.Item.Tensor.Role == TensorRole.Statistic))
        {
            for (int i = 0, at = _values.FirstOf(index); i < block.Count && owner != saver && included.Contains(saver); i++, at++)
                error[at] = Math.Abs(models[saver][at] - included.Average(peer => models[peer][at])) / (included.Length - 1);
        }

        return error;

        Residual? ResidualOf(int one) =>
            evidence.Cluster[one].Worker.Sessions.Current.State.Protocol!.Own.Residual is { IsPrivate: false } found ? found : null;
    }

    private void IsMean(double[][] models, double[] merged, double[] error)
    {
        for (int i = 0; i < _values.Count; i++)
        {
            double rounding = error[i] + _values.Rounding(i, error[i] + models.Max(model => Math.Abs(model[i])));
            _values.Near(i, models.Average(model => model[i]), merged[i], rounding, "the merged model is not the mean");
        }
    }

    /// <summary>
    /// Returns true if workers are right to keep different models, because ending alike could cost the only good one: the other is that of
    /// a single worker, or it has many times the norm because a worker without a history has let an outlier in.
    /// </summary>
    private bool MayDisagree(double[][] merged, int[][] missing) =>
        (missing.All(some => some.Length > 0) && missing.Any(some => some.Length == _workers.Length - 1))
        || merged.Max(ModelValues.Norm) > 3 * merged.Min(ModelValues.Norm);

    /// <summary>
    /// Returns true if an outlier must be left out. That needs healthy workers that it has not moved, a history in which such a distance
    /// is unusual, and a model that is far away for its size. Without state transfers, late workers bring independent weights, so only a
    /// huge model is.
    /// </summary>
    private bool IsObvious(double[][] models, int outlier)
    {
        double[][] healthy = [.. models.Where((_, worker) => worker != outlier)];
        double distance = ModelValues.Distance(models[outlier], healthy[0]);
        double size = ModelValues.Norm(models[outlier]), healthySize = ModelValues.Norm(healthy[0]);
        bool isFar = evidence.Plan.Options.Bootstrap != BootstrapSource.None && distance > 0.55 * Math.Max(size, healthySize);

        // If the norms are about the same, or there is no third worker, only a jump tells which model has moved.
        int[] jumped = [.. _workers.Where(worker => Policies(worker).HasJumped)];
        bool haveSameNorm = Math.Max(size, healthySize) < 2 * Math.Min(size, healthySize);

        // A one-way method takes a change that removes part of the weights for an edit, which then is that worker's normal model.
        bool mayBeEdit = evidence.Plan.HasOneWayMethod && healthy[0].Zip(models[outlier], (old, now) => old * (now - old)).Sum() < 0;
        bool isAmbiguous = (haveSameNorm && jumped.Any(w => w != outlier))
            || (healthy.Length == 1 && (mayBeEdit || !jumped.SequenceEqual([outlier])));
        return ((isFar && !isAmbiguous) || size > 4 * healthySize)
            && healthy.All(model => ModelValues.Distance(model, _recovered) < 0.1 * healthySize)
            && _workers.All(worker => Policies(worker).Outliers.CanJudge && Policies(worker).Outliers.TimesUsual(distance * distance) > 50);
    }

    private bool HasLoadedAlone(int worker, double[][] models) =>
        HistoryOf(worker).Version.Loads > 0 && Policies(worker).HasJumped
            && ModelValues.Distance(models[worker], _recovered) > 0.1 * ModelValues.Norm(_recovered);

    private bool HasMissedMuch(int worker) =>
        HistoryOf(worker).IsSparse
            && _workers.Any(peer => HistoryOf(peer).ContainedSteps > HistoryOf(worker).ContainedSteps + 30 * _workers.Length);

    private ReplicaLedgers HistoryOf(int worker) => evidence.Cluster[worker].Worker.Ledgers;

    private WorkerPolicies Policies(int worker) => evidence.Cluster[worker].Worker.Model!.Parts.Policies;
}
