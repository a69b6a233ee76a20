using Dpwa.Checkpoints;
using Dpwa.StateTransfer;
using Dpwa.Tensors;

namespace Dpwa.Tests.StateTransfer;

public sealed class ManifestTests
{
    [Fact]
    public void A_tensor_above_one_gibibyte_gets_its_name_and_shape_back_in_a_file()
    {
        var layout = new ParameterLayout(ParameterLayout.Split(new("embed", [152_064, 4096], ElementType.BFloat16, TensorRole.Parameter)));
        var manifest = new Manifest(default, Sequence: 0, "", layout, new(default, new([], null, null), []));

        ParameterLayout received = Manifest.TryDecode(manifest.Encode())!.Layout;

        Assert.Equal((2, layout.Fingerprint), (received.Tensors.Length, received.Fingerprint));
        Assert.Equal("embed BF16[152064,4096]", $"{LiveTensor.Of(new ParameterBuffer(received, (_, _) => default)).Single().Stored}");
    }

    [Theory]
    [InlineData(1025, 1 << 18, 16)]
    [InlineData(1, 64, 1 << 28)]
    public void A_short_manifest_that_would_take_much_memory_is_rejected(int nameLength, int pieceSize, long elements) =>
        Assert.Null(Received(new string('a', nameLength), pieceSize, elements));

    [Theory]
    [InlineData("__metadata__")]
    [InlineData("dpwa.sha256")]
    public void A_tensor_that_no_file_can_hold_is_rejected(string name) => Assert.Null(Received(name, pieceSize: 1 << 18, elements: 16));

    [Theory]
    [InlineData("heads.größe\n.weight", true)]
    [InlineData("\u001b]0;title\u0007", false)]
    public void A_name_cannot_control_a_terminal(string name, bool isAccepted) =>
        Assert.Equal(isAccepted, Received(name, pieceSize: 1 << 18, elements: 16) is not null);

    private static Manifest? Received(string name, int pieceSize, long elements)
    {
        var layout = new ParameterLayout([new(name, [elements], ElementType.Float32, TensorRole.Parameter)]) { PieceSize = pieceSize };
        return Manifest.TryDecode(new Manifest(default, Sequence: 0, "", layout, new(default, new([], null, null), [])).Encode());
    }
}
