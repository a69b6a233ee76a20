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
}
