using System.Diagnostics;
using System.Net;
using System.Security.Cryptography;
using Dpwa.Tests.Shared;
using Dpwa.Transport.Sockets;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests;

/// <summary>
/// A PyTorch worker and a TorchSharp worker train one model. This needs the Python package, so <c>tests/python.sh</c>
/// runs it.
/// </summary>
[Collection(nameof(RandomStateTests))]
public sealed class MixedClusterTests
{
    [Fact]
    public async Task Python_and_dotnet_workers_each_see_half_the_classes_and_learn_all()
    {
        string? script = Environment.GetEnvironmentVariable("DPWA_TEST_HALF");
        Assert.SkipWhen(script is null, "The Python package is not built: run tests/python.sh.");
        using var folder = new TemporaryFolder();
        string config = folder["dpwa.yaml"];
        int port = FreePorts.FindRange(IPAddress.Loopback, 2);
        await File.WriteAllTextAsync(
            config,
            $"workers:\n  - {{name: net, host: 127.0.0.1, port: {port}}}\n  - {{name: python, host: 127.0.0.1, port: {port + 1}}}\n"
                + "timeout_ms: 60000\nbootstrap: first\n", // the two versions of torch draw different initial weights
            TestContext.Current.CancellationToken);

        _ = random.manual_seed(1);
        using Sequential net = nn.Sequential(nn.Linear(2, 64), nn.LayerNorm(64), nn.ReLU(), nn.Linear(64, 10));
        using Adam optimizer = optim.Adam(net.parameters(), 0.003);
        using var dpwa = new DpwaTorchAdapter(net, "net", DpwaOptions.Load(config), new DpwaTorchOptions { Optimizer = optimizer });
        dpwa.Step(() => 0);
        var start = new ProcessStartInfo("python3", script!)
        {
            UseShellExecute = false,
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            Environment = { ["DPWA_NAME"] = "python", ["DPWA_CONFIG"] = config },
        };
        using Process python = Process.Start(start)!;

        // The two workers take turns, so that a busy machine gives neither of them more steps.
        for (int step = 0; step < 1500; step++)
        {
            await python.StandardInput.WriteLineAsync("step");
            dpwa.Step(() => Train(net, optimizer, randint(0, 5, 32)));
            Assert.Equal("done", await python.StandardOutput.ReadLineAsync(TestContext.Current.CancellationToken));
        }

        python.StandardInput.Close();
        MergeResult merged = dpwa.FinalMerge(0, TimeSpan.FromSeconds(60));

        string output = await python.StandardOutput.ReadToEndAsync(TestContext.Current.CancellationToken);
        Assert.Empty(merged.Missing);
        byte[] model = [.. net.parameters().SelectMany(p => p.detach().bytes.ToArray())];
        Assert.Equal(
            ["merged 1", $"model {Convert.ToHexStringLower(SHA256.HashData(model))}"],
            output.Split('\n', StringSplitOptions.RemoveEmptyEntries));

        net.eval();
        using Tensor all = arange(10, ScalarType.Int64), right = net.forward(Points(all)).argmax(1).eq(all);
        Assert.True(right.all().item<bool>(), string.Join(" ", right.data<bool>()));
    }

    private static double Train(Sequential net, Adam optimizer, Tensor labels)
    {
        using DisposeScope scope = NewDisposeScope();
        Tensor loss = nn.functional.cross_entropy(net.forward(Points(labels) + 0.05 * randn(labels.shape[0], 2)), labels);
        optimizer.zero_grad();
        loss.backward();
        optimizer.step();
        return loss.item<float>();
    }

    /// <summary>Returns the points for these labels. The classes are ten points on a circle.</summary>
    private static Tensor Points(Tensor labels)
    {
        Tensor angles = labels * (2 * Math.PI / 10);
        return stack([angles.cos(), angles.sin()], 1).to(ScalarType.Float32);
    }
}
