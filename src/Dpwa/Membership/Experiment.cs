using System.IO.Hashing;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Membership;

/// <summary>The settings and the frozen weights with which a worker trains, as it reports them to its peers.</summary>
internal sealed class Experiment(Fingerprint[] fingerprints, bool isEnforced, byte[] encoded)
{
    /// <param name="fingerprints">At most <see cref="Fingerprint.MaxCount"/> samples.</param>
    /// <param name="isEnforced">See <see cref="IsEnforced"/>.</param>
    public Experiment(Fingerprint[] fingerprints, bool isEnforced)
        : this(fingerprints, isEnforced, Encode(fingerprints, isEnforced))
    {
    }

    public Fingerprint[] Fingerprints { get; } = fingerprints;

    /// <summary>false if the worker's <c>experiment_check</c> is off, so that differences only cause a warning.</summary>
    public bool IsEnforced { get; } = isEnforced;

    /// <summary>The fields of the messages by which two workers exchange their experiments.</summary>
    public byte[] Encoded { get; } = encoded;

    /// <summary>The hash of <see cref="Encoded"/>, which is never 0.</summary>
    public uint Hash { get; } = (uint)XxHash3.HashToUInt64(encoded) | 1;

    /// <summary>Reads a peer's message. It keeps the bytes, because the hash in the peer's run header covers unknown fields too.</summary>
    /// <exception cref="TransportException">The message is invalid.</exception>
    public static Experiment Read(ICall call) => call.Read(
        Schema.Experiment.Parser,
        fields => new Experiment(Fingerprint.From(fields.Fingerprints), fields.IsEnforced, [.. call.Message.Fields.Rest]));

    private static byte[] Encode(Fingerprint[] fingerprints, bool isEnforced) =>
        Protobuf.Encode(new Schema.Experiment { IsEnforced = isEnforced, Fingerprints = { fingerprints.Select(one => one.ToSchema()) } });
}
