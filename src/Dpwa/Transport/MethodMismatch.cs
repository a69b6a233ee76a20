using Dpwa.Transport.Wire;

namespace Dpwa.Transport;

/// <summary>Refuses a request that belongs to a different method.</summary>
/// <param name="Name">The name of the method that the refusing worker uses.</param>
internal readonly record struct MethodMismatch(string Name) : IMessage
{
    public MessageType Type => MessageType.Refusal;

    public static ValueTask RefuseAsync(ICall call, string name)
    {
        call.Answer(new MethodMismatch(name), reason: RefusalReason.OtherMethod);
        return default;
    }

    /// <summary>Converts the refusal of a call to a failure of a worker whose method has a name.</summary>
    public static Failure Explain(ICall call, string own)
    {
        string? theirs = Protobuf.TryDecode(call.Message.Fields.Rest, Schema.MethodMismatch.Parser, static fields => fields.Method);
        return Explain(call.PeerName, Untrusted.Text(theirs ?? ""), own);
    }

    public static Failure Explain(string peer, string theirs, string own)
    {
        // No option selects a custom method.
        string remedy = GossipMethods.Names.Contains(theirs)
            ? $"To train with it, pass '--method {theirs}' to dpwa run, or set 'method: {theirs}' in the configuration"
            : "Use the same method in every worker";
        return new(FailureKind.OtherMethod, $"{peer} uses the method {theirs}, but this worker uses {own}. {remedy}");
    }

    public void Write(ref WireWriter writer) => writer.Message(new Schema.MethodMismatch { Method = Name });
}
