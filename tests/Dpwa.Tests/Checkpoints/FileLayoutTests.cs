using Dpwa.Checkpoints;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Shared;

namespace Dpwa.Tests.Checkpoints;

/// <summary>If a later version cannot read the state of a kept run, it serves the weights by the layout of the file alone.</summary>
public class FileLayoutTests
{
    [Theory]
    [InlineData(ElementType.Float16)]
    [InlineData(ElementType.BFloat16)]
    [InlineData(ElementType.Float32)]
    [InlineData(ElementType.Float64)]
    public void A_file_has_the_layout_of_the_parameters_that_were_written(ElementType type)
    {
        using var folder = new TemporaryFolder();
        var layout = new ParameterLayout([new TensorInfo("weight", [2, 3], type, TensorRole.Parameter)]);
        CheckpointFile.Write(folder["model.safetensors"], LiveTensor.Of(new VirtualModel(layout)), texts: []);

        using var file = new CheckpointFile(folder["model.safetensors"]);

        Assert.Equal(layout.Tensors[0], Assert.Single(file.Layout().Tensors));
    }
}
