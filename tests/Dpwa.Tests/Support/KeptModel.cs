using System.Runtime.InteropServices;
using Dpwa.Membership;
using Dpwa.Progress;
using Dpwa.Relays;
using Dpwa.Relays.Store;
using Dpwa.Replication;

namespace Dpwa.Tests.Support;

/// <summary>The content of a relay's checkpoint of a flat model.</summary>
internal sealed record KeptModel(float[] Weights, Ledger Ledger, ModelOffer Offer)
{
    public static KeptModel Read(string path, Relay relay)
    {
        PassiveCopy copy = null!;
        KeptFile.Load(path, manifest => copy = new(relay.Endpoint, manifest));
        return new(WeightsOf(copy.Memory), copy.Ledger, copy.Offer);
    }

    public static float[] WeightsOf(Snapshot model) =>
        [.. MemoryMarshal.Cast<byte, float>(model.Slice(0, sizeof(float) * model.Layout.Elements).Span)];
}
