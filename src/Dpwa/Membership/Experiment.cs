using System.IO.Hashing;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Membership;

/// <summary>The settings, the frozen weights and the data with which a worker trains, as it reports them to its peers.</summary>
internal sealed class Experiment(Fingerprint[] fingerprints, bool isEnforced, bool acceptsOtherData, byte[] encoded)
{
    /// <param name="fingerprints">At most <see cref="Fingerprint.MaxCount"/> samples.</param>
    /// <param name="isEnforced">See <see cref="IsEnforced"/>.</param>
    /// <param name="acceptsOtherData">See <see cref="AcceptsOtherData"/>.</param>
    public Experiment(Fingerprint[] fingerprints, bool isEnforced, bool acceptsOtherData)
        : this(fingerprints, isEnforced, acceptsOtherData, Encode(fingerprints, isEnforced, acceptsOtherData))
    {
    }

    public Fingerprint[] Fingerprints { get; } = fingerprints;

    /// <summary>false if the worker's <c>experiment_check</c> is off, so that differences only cause a warning.</summary>
    public bool IsEnforced { get; } = isEnforced;

    /// <summary>true if the worker's <c>data_check</c> is off, so that other data only cause a warning.</summary>
    public bool AcceptsOtherData { get; } = acceptsOtherData;

    /// <summary>The fields of the messages by which two workers exchange their experiments.</summary>
    public byte[] Encoded { get; } = encoded;

    /// <summary>The hash of <see cref="Encoded"/>, which is never 0.</summary>
    public uint Hash { get; } = (uint)XxHash3.HashToUInt64(encoded) | 1;

    /// <summary>Reads a peer's message. It keeps the bytes, because the hash in the peer's run header covers unknown fields too.</summary>
    /// <exception cref="TransportException">The message is invalid.</exception>
    public static Experiment Read(ICall call) => call.Read(
        Schema.Experiment.Parser,
        fields => new Experiment(
            Fingerprint.From(fields.Fingerprints), fields.IsEnforced, fields.AcceptsOtherData, [.. call.Message.Fields.Rest]));

    private static byte[] Encode(Fingerprint[] fingerprints, bool isEnforced, bool acceptsOtherData) =>
        Protobuf.Encode(new Schema.Experiment
        {
            IsEnforced = isEnforced,
            AcceptsOtherData = acceptsOtherData,
            Fingerprints = { fingerprints.Select(one => one.ToSchema()) },
        });
}
