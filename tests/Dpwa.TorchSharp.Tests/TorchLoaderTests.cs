using TorchSharp;

namespace Dpwa.TorchSharp.Tests;

public sealed class TorchLoaderTests
{
    [Fact]
    public void The_package_adds_the_loader_to_this_program_and_a_second_one_does_no_harm()
    {
        Assert.NotNull(typeof(TorchLoaderTests).Assembly.GetType("Dpwa.TorchSharp.Generated.DpwaTorchLoader"));
        TorchLoader.Install();
        using torch.Tensor sum = torch.ones(3).sum();
        Assert.Equal(3f, sum.item<float>());
    }

    /// <summary>If this fails after an update of TorchSharp, see what the new version needs: readelf -V, nm -D.</summary>
    [Fact]
    public void The_patch_fits_the_library_of_TorchSharp_and_changes_only_two_versions_and_one_name()
    {
        string path = Path.Combine(AppContext.BaseDirectory, "runtimes", "linux-x64", "native", "libLibTorchSharp.so");
        Assert.SkipUnless(File.Exists(path), "TorchSharp's library for Linux is not beside the tests.");
        byte[] original = File.ReadAllBytes(path), patched = [.. original];
        TorchLoader.Patch(patched);
        Assert.InRange(original.Zip(patched).Count(b => b.First != b.Second), 1, 2 * (1 + 2) + "_ZSt21ios_base_library_initv".Length);
    }

    [Fact]
    public void An_unknown_library_is_rejected() => Assert.Throws<InvalidDataException>(() => TorchLoader.Patch(new byte[4096]));
}
