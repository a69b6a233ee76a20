using Dpwa.Codecs;
using Dpwa.Model;
using Dpwa.Protocol;

namespace Dpwa.Policies;

/// <summary>
/// Combines the preferences of two workers into the plan of their exchange. The worker that accepts the offer decides, and
/// sends the plan in its response.
/// </summary>
internal sealed class ExchangePlanner(ParameterLayout layout, BlockAges ages)
{
    private readonly QuantizedLayout _quantized = QuantizedLayout.Of(layout);
    private readonly ModelRange _model = layout.Whole;

    /// <summary>Returns the response to an offer: this worker's own offer, with its preferences replaced by the decisions.</summary>
    /// <param name="offer">The peer's offer.</param>
    /// <param name="theirAges">The ages of the peer's blocks, from the offer.</param>
    /// <param name="wishes">The offer that this worker would make.</param>
    /// <param name="action">The decision of <see cref="Staleness"/>.</param>
    /// <param name="isInMemory">Whether the workers use shared memory.</param>
    public MessageHeader Accept(
        in MessageHeader offer, ReadOnlySpan<byte> theirAges, in MessageHeader wishes, ExchangeAction action, bool isInMemory)
    {
        bool isQuantized = CodecSelector.AgreeToQuantize(offer.Codec, wishes.Codec, action, isInMemory);
        var common = CopyWindow.Common(offer.Window, wishes.Window);
        ModelRange window = action == ExchangeAction.Average ? common.In(layout) : _model;
        ModelRange range = ages.Oldest(window, MaxBlocks(offer, isQuantized, isInMemory), offer.Sender, theirAges);
        return wishes with
        {
            Type = MessageType.Accepted,
            Flags = (uint)action,
            Codec = isQuantized ? PayloadCodec.Difference : PayloadCodec.Float32,
            Fragment = range == _model ? default : new(range),
            Window = common,
            Budget = 0,
        };
    }

    /// <summary>Returns true if a peer's answer keeps within this worker's offer; otherwise, false.</summary>
    public bool Respects(in MessageHeader offer, in MessageHeader answer, ExchangeAction action, bool isInMemory)
    {
        bool isQuantized = answer.Codec == PayloadCodec.Difference;
        return (!isQuantized || CodecSelector.AgreeToQuantize(offer.Codec, answer.Codec, action, isInMemory))
            && answer.Fragment.In(layout)?.Blocks <= MaxBlocks(offer, isQuantized, isInMemory);
    }

    /// <summary>Returns the plan in a response, and marks its range as averaged.</summary>
    public ExchangePlan Begin(in MessageHeader answer, ExchangeAction action, ulong peer)
    {
        ModelRange range = answer.Fragment.In(layout)!.Value;
        ages.Covered(range, peer);
        return new(action, range, answer.Codec == PayloadCodec.Difference)
        {
            Limit = range.Blocks >= _model.Blocks ? FragmentLimit.None
                : range == answer.Window.In(layout) ? FragmentLimit.Copying
                : FragmentLimit.Link,
        };
    }

    /// <summary>Returns the number of bytes sent in each direction.</summary>
    public long BytesOf(ModelRange range, bool isQuantized) => isQuantized ? _quantized.BytesOf(range) : range.Length;

    /// <summary>
    /// Returns true if the model is within twice the budget. The slack keeps timing noise from fragmenting small models on
    /// fast links.
    /// </summary>
    private bool Fits(in MessageHeader offer, bool isQuantized, bool isInMemory) =>
        isInMemory || offer.Budget == 0 || BytesOf(_model, isQuantized) <= 2L * offer.Budget;

    private int MaxBlocks(in MessageHeader offer, bool isQuantized, bool isInMemory) => Fits(offer, isQuantized, isInMemory)
        ? _model.Blocks
        : (int)Math.Max(1, (long)offer.Budget * _model.Blocks / BytesOf(_model, isQuantized));
}
