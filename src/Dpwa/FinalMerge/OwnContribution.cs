using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Replication;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.FinalMerge;

/// <summary>Serves this worker's last model to the saver. It does so until the worker leaves, in case of a successor.</summary>
/// <param name="replica">The shared state.</param>
/// <param name="policies">They know whether the last steps have jumped, which the saver takes into account.</param>
/// <param name="residual">The residual; null if the method has none.</param>
internal sealed class OwnContribution(Replica replica, WorkerPolicies policies, Residual? residual)
{
    /// <summary>The largest share of the samples whose updates a saver may have missed without copying a peer's model.</summary>
    private const double MaxOldGaps = 0.15;

    private volatile MergeProfile? _profile;

    public Residual? Residual { get; set; } = residual;

    /// <summary>The description of the model; null while that still changes.</summary>
    public MergeProfile? Profile => _profile;

    /// <summary>The model's gaps if they are few and old, so that a peer's model would hardly be better; otherwise, null.</summary>
    /// <remarks>Published values are absolute, so each one also brings the earlier updates of its weight.</remarks>
    public RangeSet? KeptGaps
    {
        get
        {
            // With per-worker data sets, no later update stands in for those of another worker.
            if (Residual?.OldGaps is not { } old || _profile?.Ledger is not { Plan.Terms.Data: not DataKind.Own } ledger)
                return null;

            var kept = new RangeSet();
            kept.CopyFrom(old);
            kept.IntersectWith(ledger.Gaps);
            bool areAllOld = kept.Length > 0 && ledger.Gaps.Length <= kept.Length + ledger.Tolerance;
            bool areFew = ledger.MissingSamples <= MaxOldGaps * ledger.SamplesRead;
            return areAllOld && areFew && ledger.Gaps.Length > ledger.Tolerance ? kept : null;
        }
    }

    /// <summary>Whether the saver has judged the model, so that the final model takes it into account.</summary>
    public bool WasJudged { get; private set; }

    /// <summary>Describes the shared state, which no longer changes. For a large model, a request could not wait for this.</summary>
    public void Describe()
    {
        using Snapshot? model = replica.LeaseNewest();
        if (model is null || model.Sequence == _profile?.Info.Sequence)
            return;

        ModelInfo info = replica.Ledgers.InfoOf(model, model.PublishedAt) with { HasJumped = policies.HasJumped };
        _profile = MergeProfile.Of(model, info, Residual is { IsPrivate: false });
    }

    /// <summary>Answers a request for the profile or for blocks.</summary>
    public ValueTask AnswerAsync(ICall call)
    {
        if (_profile is not { } profile)
            return call.RefuseAsync(RefusalReason.Busy);
        WasJudged = true;
        if (call.Message.Type == MessageType.ProfileRequest)
            return call.AnswerAsync(profile);

        byte[]? blocks = TryEncode(BlocksRequest.Read(call, replica.Layout.Blocks.Length));
        if (blocks is null)
            return call.RefuseAsync(RefusalReason.NotReady);
        return call.AnswerAsync(new RawMessage(MessageType.Blocks), blocks);
    }

    /// <summary>Returns null if the final model has replaced the weights.</summary>
    private byte[]? TryEncode(BlocksRequest request)
    {
        using Snapshot? model = replica.LeaseNewest();
        if (request.Sequence != model?.Sequence)
            return null;
        if (request.IsResidual && Residual is null)
            return null;
        return new BlockCodec(replica.Layout).Encode(request, model, Residual);
    }
}
