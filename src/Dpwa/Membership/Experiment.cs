using System.IO.Hashing;
using Dpwa.Transport.Wire;

namespace Dpwa.Membership;

/// <summary>The settings and the frozen weights with which a worker trains, as it reports them to its peers.</summary>
internal sealed class Experiment
{
    /// <param name="fingerprints">At most <see cref="Fingerprint.MaxCount"/> samples.</param>
    /// <param name="isEnforced">See <see cref="IsEnforced"/>.</param>
    public Experiment(Fingerprint[] fingerprints, bool isEnforced)
    {
        Fingerprints = fingerprints;
        IsEnforced = isEnforced;

        byte[] bytes = new byte[1 + Fingerprint.MaxBytes(fingerprints)];
        var writer = new WireWriter(bytes);
        writer.Flag(isEnforced);
        Fingerprint.WriteAll(ref writer, fingerprints);
        Encoded = bytes[..writer.Length];
        Hash = (uint)XxHash3.HashToUInt64(Encoded) | 1;
    }

    public Fingerprint[] Fingerprints { get; }

    /// <summary>false if the worker's <c>experiment_check</c> is off, so that differences only cause a warning.</summary>
    public bool IsEnforced { get; }

    /// <summary>The fields of the messages by which two workers exchange their experiments.</summary>
    public byte[] Encoded { get; }

    /// <summary>The hash of <see cref="Encoded"/>, which is never 0.</summary>
    public uint Hash { get; }

    /// <summary>Reads untrusted bytes.</summary>
    public static Experiment Read(ref WireReader reader)
    {
        bool isEnforced = reader.Flag();
        return new Experiment(Fingerprint.ReadAll(ref reader), isEnforced);
    }
}
