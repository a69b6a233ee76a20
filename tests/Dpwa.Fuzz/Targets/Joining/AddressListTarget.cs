using Dpwa.Configuration;
using Dpwa.Discovery;
using Dpwa.Fuzz.Targets.Run;

namespace Dpwa.Fuzz.Targets.Joining;

/// <summary>
/// The list of members that peers tell each other. Promises: a list that is accepted names each worker of the training at most once, can
/// be shown to people, and is passed on unchanged within the length that peers accept.
/// </summary>
internal sealed class AddressListTarget : FuzzTarget
{
    private const int Workers = 12;

    public override string Name => "members";

    public override IReadOnlyList<byte[]> Words { get; } =
    [
        .. Texts("w0", "w01", "w12", "w13", "w-1", "operator", " ", "\n", "\r\n", "\0", "\u202E", "::", "[::1]"),
        .. Texts(new string('a', 250), new string('ü', 200)),
        .. RecordTarget.Numbers,
        AddressList.Encode([new("w7", "b", 7)]),
    ];

    public override IEnumerable<byte[]> Seeds() =>
    [
        AddressList.Encode([new("w1", "203.0.113.5", 23700), new("w2", "fd08::1", 1), new("w12", "pc.example.org", 65535)]),
        AddressList.Encode([new("w3", "a", 3)]),
    ];

    public override bool Check(byte[] input)
    {
        if (AddressList.TryDecode(input, Workers) is not { } nodes)
            return false;
        Require(
            nodes.Select(node => WorkerNames.IndexOf(node.Name, Workers)).OfType<int>().Distinct().Count() == nodes.Count, "a wrong name");
        foreach (WorkerAddress node in nodes)
            ForPeople.Check(node.Address);
        byte[] again = AddressList.Encode(nodes);
        Require(again.Length <= AddressList.MaxBytes(nodes.Count), "a list is too long to be passed on");
        Require(AddressList.TryDecode(again, Workers)?.SequenceEqual(nodes) is true, "a list changes when it is passed on");
        return true;
    }
}
