using Dpwa.Run.Replicas;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Run.Ending;

/// <summary>Serves this worker's last model to collectors. It does so until the worker leaves, because the first one may die.</summary>
/// <param name="replica">The shared state.</param>
/// <param name="residual">The residual; null if the method has none.</param>
internal sealed class OwnContribution(Replica replica, Residual? residual)
{
    private volatile ModelProfile? _profile;

    public Residual? Residual => residual;

    /// <summary>The description of the model; null while that still changes.</summary>
    public ModelProfile? Profile => _profile;

    /// <summary>Whether a collector has judged the model, so that its seal takes the model into account.</summary>
    public bool WasJudged { get; private set; }

    /// <summary>Describes the shared state, which no longer changes. For a large model, a request could not wait for this.</summary>
    public void Describe()
    {
        using Snapshot? model = replica.LeaseNewest();
        if (model is not null && model.Sequence != _profile?.Info.Sequence)
            _profile = ModelProfile.Of(model, replica.Clock.InfoOf(model, model.PublishedAt), residual is { IsPrivate: false });
    }

    /// <summary>Answers a request for the profile or for blocks.</summary>
    public ValueTask AnswerAsync(ICall call)
    {
        if (_profile is not { } profile)
            return call.RefuseAsync(RefusalReason.Busy);
        if (call.Message.Type == MessageType.ProfileRequest)
        {
            // A saver that has failed to write has only the final model to give. A dense one is passed on, and never averaged again.
            WasJudged = true;
            ulong sequence = residual is null ? profile.Info.Sequence : replica.Newest?.Sequence ?? 0;
            return call.AnswerAsync(profile with { Info = profile.Info with { Sequence = sequence } });
        }

        return TryEncode(BlocksRequest.Read(call, replica.Layout.Blocks.Length), profile) is { } blocks
            ? call.AnswerAsync(new RawMessage(MessageType.Blocks), blocks)
            : call.RefuseAsync(RefusalReason.NotReady);
    }

    /// <summary>Returns null if the final model has replaced the weights. A residual stays valid even then.</summary>
    private byte[]? TryEncode(in BlocksRequest request, ModelProfile profile)
    {
        using Snapshot? model = replica.LeaseNewest();
        return model is not null && (request.IsResidual ? profile.HasResidual : request.Sequence == model.Sequence)
            ? new BlockCodec(replica.Layout).Encode(request, model, residual)
            : null;
    }
}
