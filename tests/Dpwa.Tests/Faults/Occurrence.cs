using Dpwa.Run.StateTransfer;

namespace Dpwa.Tests.Faults;

/// <summary>The things that random clusters must really do, or their judges would have nothing to judge; see <see cref="Sweep"/>.</summary>
internal enum Occurrence
{
    Exchange,
    OneSidedExchange,
    Pull,
    Push,
    Float64Exchange,
    Float16Exchange,
    BFloat16Exchange,
    MixedTypesExchange,
    Rejection,
    OwnOutlier,
    NewNormal,
    Takeover,
    TakeoverOfSlowerClock,
    LateJoin,
    StalePlan,
    Load,
    LoadDropsUpdates,
    SmallLoad,
    OutlierInMerge,
    SparseMessage,
    SparseMessageOf16Bits,
    SparseMessageOfFloat64,
    ForwardedMessage,
    RejectedMessage,
    MessageInDownload,
    DiscardedResidual,
    RestoredModel,
    LoadedAnchor,
    DownloadedAnchor,
    SwitchBySlowLink,
    SwitchDuringSwap,
}
