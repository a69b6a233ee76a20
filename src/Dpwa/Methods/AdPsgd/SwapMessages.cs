using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Methods.AdPsgd;

/// <summary>Offers a swap of the sender's newest snapshot.</summary>
internal readonly record struct Offer(ModelInfo Model, Ledger Ledger) : IMessage
{
    public MessageType Type => MessageType.Offer;

    /// <summary>Reads the offer of a call, and overwrites a ledger with the model's.</summary>
    public static Offer Read(ICall call, Ledger ledger)
    {
        WireReader fields = call.Message.Fields;
        return call.Valid(new Offer(ModelInfo.Read(call, ref fields, ledger), ledger), fields);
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
        ExchangeAction.Adopt => ExchangeAction.KeepOwn,
        ExchangeAction.KeepOwn => ExchangeAction.Adopt,
        _ => Action,
    };

    /// <summary>Reads the acceptance of a call, and overwrites a ledger with the model's.</summary>
    public static Acceptance Read(ICall call, Ledger ledger)
    {
        WireReader fields = call.Message.Fields;
        var action = (ExchangeAction)fields.Number((long)ExchangeAction.KeepOwn);
        return call.Valid(new Acceptance(action, ModelInfo.Read(call, ref fields, ledger), ledger), fields);
    }

    public void Write(ref WireWriter writer)
    {
        writer.Number((long)Action);
        Model.Write(ref writer, Ledger);
    }
}
