using Dpwa.Fuzz.Targets.Frames;
using Dpwa.StateTransfer;

namespace Dpwa.Fuzz.Targets.Run;

/// <summary>The description of a model for a relay. Promise: one that is accepted is passed on with the same tensors.</summary>
internal sealed class ManifestTarget : FuzzTarget
{
    public override string Name => "manifests";

    public override IReadOnlyList<byte[]> Words { get; } = [.. RecordTarget.Numbers];

    public override IEnumerable<byte[]> Seeds() => [FrameBytes.Body("manifest").ToArray()];

    public override bool Check(byte[] input)
    {
        if (Manifest.TryDecode(input) is not { } manifest)
            return false;
        Require(
            Manifest.TryDecode(manifest.Encode())?.Layout.Fingerprint == manifest.Layout.Fingerprint,
            "a manifest changes when it is passed on");
        return true;
    }

    /// <summary>Two bytes can make the parser create an entry of a membership table.</summary>
    public override long MaxAllocated(int length) => 256 * 1024 + 128L * length;
}
