using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Ranks;

/// <summary>The answer of whoever listens at an address to <see cref="Request"/>: its name, and its clock if it has a model.</summary>
internal readonly record struct Greeting(string Name, double Clock = 0) : IMessage
{
    public static RawMessage Request => new(MessageType.GreetingRequest);

    public MessageType Type => MessageType.Greeting;

    public static Greeting Read(ICall call)
    {
        WireReader fields = call.Message.Fields;
        var greeting = new Greeting(fields.Text(), fields.Fixed<double>());
        fields.Require(double.IsFinite(greeting.Clock));
        return call.Valid(greeting, fields);
    }

    public void Write(ref WireWriter writer)
    {
        writer.Text(Name);
        writer.Fixed(Clock);
    }
}
