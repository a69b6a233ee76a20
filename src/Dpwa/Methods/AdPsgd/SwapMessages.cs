using Dpwa.Run.Policies;
using Dpwa.Run.Progress;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Methods.AdPsgd;

/// <summary>Offers a swap of the sender's newest snapshot.</summary>
internal readonly record struct Offer(ModelInfo Model, Ledger Ledger) : IMessage
{
    public MessageType Type => MessageType.Offer;

    /// <summary>Reads the offer on a link, and overwrites a ledger with the model's.</summary>
    public static Offer Read(Link link, Ledger ledger)
    {
        WireReader fields = link.TheirFields;
        return link.Valid(new Offer(ModelInfo.Read(link, ref fields, ledger), ledger), fields);
    }

    public void Write(ref WireWriter writer) => Model.Write(ref writer, Ledger);
}

/// <summary>Accepts an <see cref="Offer"/>, and says what the sender does with the offered model.</summary>
internal readonly record struct Acceptance(ExchangeAction Action, ModelInfo Model, Ledger Ledger) : IMessage
{
    public MessageType Type => MessageType.Acceptance;

    /// <summary>The action of the worker that has made the offer.</summary>
    public ExchangeAction Counterpart => Action switch
    {
        ExchangeAction.Adopt => ExchangeAction.Donate,
        ExchangeAction.Donate => ExchangeAction.Adopt,
        _ => Action,
    };

    /// <summary>Reads the acceptance on a link, and overwrites a ledger with the model's.</summary>
    public static Acceptance Read(Link link, Ledger ledger)
    {
        WireReader fields = link.TheirFields;
        var action = (ExchangeAction)fields.Number((long)ExchangeAction.Donate);
        return link.Valid(new Acceptance(action, ModelInfo.Read(link, ref fields, ledger), ledger), fields);
    }

    public void Write(ref WireWriter writer)
    {
        writer.Number((long)Action);
        Model.Write(ref writer, Ledger);
    }
}
