using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Ranks;

/// <summary>The answer of whoever listens at an address to <see cref="Request"/>: its name, and its clock if it has a model.</summary>
internal readonly record struct Greeting(string Name, double Clock = 0) : IMessage
{
    public static RawMessage Request => new(MessageType.GreetingRequest);

    public MessageType Type => MessageType.Greeting;

    public static Greeting Read(ICall call) => call.Read(Schema.Greeting.Parser, From);

    public static Greeting From(Schema.Greeting fields)
    {
        Untrusted.Require(double.IsFinite(fields.Clock));
        return new Greeting(Untrusted.Text(fields.Name), fields.Clock);
    }

    public void Write(ref WireWriter writer) => writer.Message(new Schema.Greeting { Name = Name, Clock = Clock });
}
