using Dpwa.TorchSharp.Tests.Support;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests;

/// <summary>Does not run in parallel, because the environment belongs to the whole process.</summary>
[CollectionDefinition(nameof(EnvironmentOptionsTests), DisableParallelization = true)]
[Collection(nameof(EnvironmentOptionsTests))]
public sealed class EnvironmentOptionsTests : IDisposable
{
    private readonly List<string> _variables = [];

    [Fact]
    public void A_variable_changes_the_steps_of_a_run()
    {
        Set("DPWA_DDP_RANKS", "1");
        using var run = new JoinedRun(2);

        run.Start(0);
        run.Start(1);
        run.Run();

        Assert.Equal(run.Alone().Steps.Count, run.Seen.Logs[^1].Step);
    }

    [Fact]
    public void A_variable_selects_the_tensors_unless_the_program_does()
    {
        Set("DPWA_EXCLUDE", "bias");
        using Linear net = nn.Linear(2, 1);

        using var byVariable = new ModuleParameterSet(net);
        using var byProgram = new ModuleParameterSet(net, new() { Exclude = [] });

        Assert.Equal(["weight"], byVariable.Layout.Tensors.Select(tensor => tensor.Name));
        Assert.Equal(2, byProgram.Layout.Tensors.Length);
    }

    [Fact]
    public void A_property_overrides_its_variable()
    {
        Set("DPWA_DDP_RANKS", "8");
        Set("DPWA_DIVIDE_DATA", "0");
        Set("DPWA_SCALE_LR", "false");

        var byVariables = new DpwaTrainingOptions();
        var byProgram = new DpwaTrainingOptions { DdpRanks = 2, DivideData = true, ScaleLearningRate = true };

        Assert.Equal((8, false, false), (byVariables.DdpRanks, byVariables.DivideData, byVariables.ScaleLearningRate));
        Assert.Equal((2, true, true), (byProgram.DdpRanks, byProgram.DivideData, byProgram.ScaleLearningRate));
    }

    public void Dispose()
    {
        foreach (string variable in _variables)
            Environment.SetEnvironmentVariable(variable, null);
    }

    private void Set(string variable, string value)
    {
        _variables.Add(variable);
        Environment.SetEnvironmentVariable(variable, value);
    }
}
