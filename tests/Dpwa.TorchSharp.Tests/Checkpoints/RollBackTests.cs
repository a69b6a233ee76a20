using Dpwa.Tests.Shared;
using Dpwa.TorchSharp.Tests.Support;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests.Checkpoints;

/// <summary>Saving changes nothing, and loading is no step. Does not run in parallel, because loading sets torch's random state.</summary>
[Collection(nameof(RandomStateTests))]
public sealed class RollBackTests : IDisposable
{
    private readonly TemporaryFolder _directory = new();
    private readonly Linear _mine = nn.Linear(2, 2).Filled(1), _theirs = nn.Linear(2, 2).Filled(3);

    private string File => _directory["w1.safetensors"];

    public void Dispose()
    {
        _mine.Dispose();
        _theirs.Dispose();
        _directory.Dispose();
    }

    [Fact]
    public void Saving_other_weights_that_are_swapped_in_changes_no_model()
    {
        using var pair = new Pair(_mine, _theirs);
        pair.Step(() =>
        {
            TorchCheckpoint.Save(File, _mine.Filled(50), adapter: pair.Mine);
            Assert.Equal(50, Value(_mine));
            _mine.Filled(1);
        });
        pair.Merge();
        Assert.Equal((2, 2), (Value(_mine), Value(_theirs)));
    }

    [Fact]
    public void Pending_updates_are_not_added_to_loaded_weights()
    {
        using var pair = new Pair(_mine, _theirs);
        pair.Step(() =>
        {
            _mine.Filled(50);
            pair.Mine.WeightsLoaded();
        });
        Assert.Equal((50, 2), (Value(_mine), Value(_theirs)));
    }

    [Fact]
    public void Staggered_rollbacks_keep_the_clocks_and_discard_the_old_model()
    {
        using var pair = new Pair(_mine, _theirs);
        pair.Average();
        TorchCheckpoint.Save(File, _mine, adapter: pair.Mine);
        for (int step = 1; step <= 20; step++)
            pair.Step(() => Array.ForEach([_mine, _theirs], net => net.Filled(2 + step)));

        double clock = pair.Mine.Connection.Clock;
        TorchCheckpoint.Load(File, _mine, adapter: pair.Mine);
        Assert.Equal(clock, pair.Mine.Connection.Clock);
        for (int step = 0; step < 6; step++)
            pair.Step();
        TorchCheckpoint.Load(File, _theirs, adapter: pair.Theirs);
        for (int step = 0; step < 6; step++)
            pair.Step();
        pair.Merge();

        Assert.Equal((2, 2), (Value(_mine), Value(_theirs)));
    }

    private static float Value(Linear net) => net.bias![0].item<float>();
}
