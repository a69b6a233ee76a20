using Dpwa.Protocol;

namespace Dpwa.Policies;

/// <summary>
/// Combines the wishes of two workers into the plan of their exchange. The worker that accepts an offer decides, and its answer tells the
/// other one.
/// </summary>
internal sealed class ExchangePlanner(ParameterLayout layout)
{
    /// <summary>
    /// Adam divides one moment by the root of the other. If each were rounded on its own, a step could become thousands of times too large.
    /// </summary>
    private readonly bool _canQuantizeOptimizerState = layout.Tensors.All(t => !t.IsOptimizerState || t.Role == TensorRole.Momentum);

    /// <summary>Returns the answer to an offer: this worker's own wishes, replaced with the decisions.</summary>
    /// <param name="offer">The peer's offer.</param>
    /// <param name="wishes">The offer that this worker would make.</param>
    /// <param name="action">The decision of <see cref="Takeover"/>.</param>
    /// <param name="isInMemory">Whether the two read each other's memory.</param>
    public MessageHeader Accept(in MessageHeader offer, in MessageHeader wishes, ExchangeAction action, bool isInMemory)
    {
        bool isQuantized = CodecSelector.AgreeToQuantize(offer.Codec, wishes.Codec, action, isInMemory);

        // With IID data, averaged optimizer state gains nothing, for up to three times the traffic.
        bool helps = action != ExchangeAction.Average || offer.IsNonIid || wishes.IsNonIid;
        bool isAllowed = offer.WithOptimizerState && wishes.WithOptimizerState && (!isQuantized || _canQuantizeOptimizerState);
        return wishes with
        {
            Type = MessageType.Accepted,
            Codec = isQuantized ? PayloadCodec.Difference : PayloadCodec.Float32,
            WithOptimizerState = helps && isAllowed,
        };
    }

    /// <summary>Returns true if a peer's answer keeps within this worker's offer; otherwise, false.</summary>
    public bool Respects(in MessageHeader offer, in MessageHeader answer, ExchangeAction action, bool isInMemory)
    {
        bool isQuantized = answer.Codec == PayloadCodec.Difference;
        return (!isQuantized || CodecSelector.AgreeToQuantize(offer.Codec, answer.Codec, action, isInMemory))
            && (!answer.WithOptimizerState || (offer.WithOptimizerState && (!isQuantized || _canQuantizeOptimizerState)));
    }

    /// <summary>Returns the plan that an answer states.</summary>
    public ExchangePlan PlanOf(in MessageHeader answer, ExchangeAction action) =>
        new(action, layout.Range(answer.WithOptimizerState), answer.Codec == PayloadCodec.Difference);
}
