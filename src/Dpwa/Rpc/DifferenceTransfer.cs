using System.Collections;
using Dpwa.Codecs;
using Dpwa.Model;

namespace Dpwa.Rpc;

/// <summary>
/// Sends a range of a model to a worker that has a similar model, in three phases: the sender sends all groups encoded with
/// the <see cref="Lattice"/>, the receiver replies with a bitmap of the groups that it could not decode, and the sender
/// sends those as raw values.
/// </summary>
internal static class DifferenceTransfer
{
    /// <summary>The largest range in bytes. Each part is held in memory as a whole.</summary>
    public const int MaxBytes = 32 << 20;

    /// <summary>Returns true if the code can represent all values of a model; otherwise, false.</summary>
    public static bool Supports(ParameterLayout layout) => layout.Tensors.All(tensor => tensor.Type != ElementType.Float64);

    /// <summary>Returns the size of the first part in bytes.</summary>
    public static long EncodedLength(ParameterLayout layout, ModelRange range) =>
        QuantizedLayout.GroupsIn(layout, range).Sum(group => (long)EncodedLength(group));

    /// <summary>Sends a range of a snapshot.</summary>
    /// <param name="link">The connection, after the answer.</param>
    /// <param name="model">The snapshot.</param>
    /// <param name="range">The range.</param>
    /// <param name="usualDistance">
    /// Returns the typical distance between workers for a group index, so that parameters can be rounded to a small
    /// fraction of it. Pass null if the receiver needs exact values.
    /// </param>
    /// <exception cref="TransportException">The connection has ended.</exception>
    public static async ValueTask SendAsync(Link link, Snapshot model, ModelRange range, Func<int, float>? usualDistance)
    {
        Piece[] groups = [.. QuantizedLayout.GroupsIn(model.Layout, range)];
        byte[] encoded = Encode(model, groups, QuantizedLayout.Of(model.Layout).GroupsOf(range).Start.Value, usualDistance);
        await link.Transfer.MoveAsync(new BytesPayload(encoded), incoming: null).ConfigureAwait(false);

        // Much of the data may still be queued in network buffers, so allow more time for the reply.
        link.Watchdog.Extend(link.Endpoint.Options.Timeout);
        Piece[] missed = Select(groups, new(await ReadAsync(link, (groups.Length + 7) / 8).ConfigureAwait(false)));
        byte[] raw = new byte[missed.Sum(group => group.Length)];
        int at = 0;
        foreach (Piece group in missed)
        {
            group.In(model).CopyTo(raw.AsSpan(at));
            at += group.Length;
        }

        if (raw.Length > 0)
            await link.Transfer.MoveAsync(new BytesPayload(raw), incoming: null).ConfigureAwait(false);
        link.Endpoint.Sent(link.Record, encoded.Length + raw.Length);
    }

    /// <summary>Receives the range that <paramref name="body"/> expects. Returns the number of bytes received.</summary>
    /// <param name="link">The connection, after the answer.</param>
    /// <param name="own">This worker's model.</param>
    /// <param name="body">The memory for the peer's.</param>
    /// <exception cref="TransportException">The connection has ended, or the values are damaged or not finite.</exception>
    public static async ValueTask<long> ReceiveAsync(Link link, Snapshot own, IncomingPayload body)
    {
        Piece[] groups = [.. QuantizedLayout.GroupsIn(own.Layout, body.Range)];
        byte[] encoded = await ReadAsync(link, groups.Sum(EncodedLength)).ConfigureAwait(false), bits = new byte[(groups.Length + 7) / 8];
        BitArray isMissed = Decode(encoded, groups, own, body);
        isMissed.CopyTo(bits, 0);
        await link.Transfer.MoveAsync(new BytesPayload(bits), incoming: null).ConfigureAwait(false);

        Piece[] missed = Select(groups, isMissed);
        int length = missed.Sum(group => group.Length), at = 0;
        byte[] raw = length > 0 ? await ReadAsync(link, length).ConfigureAwait(false) : [];
        foreach (Piece group in missed)
        {
            raw.AsSpan(at, group.Length).CopyTo(group.In(body));
            at += group.Length;
        }

        body.ArrivedUntil(body.Range.End);
        return body.IsFinite
            ? encoded.Length + raw.Length
            : throw new TransportException(new(FailureKind.NotFinite, $"{link.PeerName} sent parameters with a NaN or an infinity"));
    }

    private static int EncodedLength(Piece group) => Lattice.EncodedLength(group.Length / group.Tensor.Type.Size());

    private static Piece[] Select(Piece[] groups, BitArray bits) => [.. groups.Where((_, index) => bits[index])];

    private static byte[] Encode(Snapshot model, Piece[] groups, int firstGroup, Func<int, float>? usualDistance)
    {
        byte[] encoded = new byte[groups.Sum(EncodedLength)];
        for (int i = 0, at = 0; i < groups.Length; at += EncodedLength(groups[i++]))
        {
            TensorInfo tensor = groups[i].Tensor;
            int? exponent = usualDistance is not null && tensor.Role == TensorRole.Parameter
                ? Lattice.ExponentFor(usualDistance(firstGroup + i))
                : null;
            Lattice.Encode(groups[i].In(model), tensor.Type, exponent, encoded.AsSpan(at, EncodedLength(groups[i])));
        }

        return encoded;
    }

    /// <summary>Returns a bit for each group, which is set if it could not be decoded.</summary>
    private static BitArray Decode(byte[] encoded, Piece[] groups, Snapshot own, IncomingPayload body)
    {
        var missed = new BitArray(groups.Length);
        for (int i = 0, at = 0; i < groups.Length; at += EncodedLength(groups[i++]))
        {
            Piece group = groups[i];
            missed[i] = !Lattice.TryDecode(encoded.AsSpan(at, EncodedLength(group)), group.In(own), group.Tensor.Type, group.In(body));
        }

        return missed;
    }

    /// <summary>Receives one phase. If it is corrupt, the two sides are out of sync, so the connection is closed.</summary>
    private static async ValueTask<byte[]> ReadAsync(Link link, int length)
    {
        byte[] bytes = new byte[length];
        using IncomingPayload part = new IncomingPayload(new BytesPayload(bytes), layout: null).Expect(ModelRange.OfBytes(0, length));
        Failure failure = await link.Transfer.MoveAsync(outgoing: null, part).ConfigureAwait(false);
        if (failure.Text is null)
            return bytes;
        link.Abort();
        throw new TransportException(failure);
    }
}
