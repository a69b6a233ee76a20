using System.Diagnostics;
using Dpwa.Checkpoints;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Shared;
using Dpwa.TorchSharp.Tests.Support;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests.Checkpoints;

/// <summary>
/// Tests the contents of checkpoints, how they are loaded, and which ones are rejected. Does not run in parallel,
/// because loading sets torch's random state.
/// </summary>
[Collection(nameof(RandomStateTests))]
public sealed class TorchCheckpointTests : IDisposable
{
    private readonly TemporaryFolder _directory = new();

    private string File => _directory["w1.safetensors"];

    public void Dispose() => _directory.Dispose();

    private static Linear Filled(float value)
    {
        Linear net = nn.Linear(2, 2);
        using IDisposable off = no_grad();
        foreach (Parameter parameter in net.parameters())
            parameter.fill_(value);
        return net;
    }

    [Fact]
    public void Saved_tensors_keep_their_state_dict_names_and_types()
    {
        using Sequential net = Nets.Convolutional();
        using Adam optimizer = optim.Adam(net.parameters(), 0.25);
        TorchCheckpoint.Save(File, net, optimizer);

        using var file = new CheckpointFile(File);
        var forms = file.Tensors.ToDictionary(tensor => tensor.Name, tensor => tensor.Form);
        Assert.Empty(net.state_dict().Keys.Except(forms.Keys));
        Assert.Equal("F32[4,3,3,3]", forms["conv.weight"]);
        Assert.Equal("I64[]", forms["bn.num_batches_tracked"]);
        Assert.Equal("F32[4,3,3,3]", forms["dpwa.optimizer.conv.weight.exp_avg"]);
        Assert.Equal("I64[]", forms["dpwa.optimizer.conv.weight.step"]);
        Assert.Equal("Adam", file.Texts["dpwa.optimizer"]);
        Assert.Equal("0.25", file.Texts["dpwa.optimizer.group0.LearningRate"]);
        Assert.Contains("dpwa.random.cpu", forms.Keys);
    }

    [Theory]
    [InlineData(ScalarType.Float32)]
    [InlineData(ScalarType.Float64)]
    [InlineData(ScalarType.Float16)]
    [InlineData(ScalarType.BFloat16)]
    [InlineData(ScalarType.Byte)]
    [InlineData(ScalarType.Int8)]
    [InlineData(ScalarType.Int16)]
    [InlineData(ScalarType.Int32)]
    [InlineData(ScalarType.Int64)]
    [InlineData(ScalarType.Bool)]
    public void Tensors_of_every_type_and_memory_format_are_loaded_in_place(ScalarType type)
    {
        using Tensor values = arange(24).remainder(2).to(type).reshape(2, 3, 4);
        using var saved = new Bag(
            ("plain", values.clone()),
            ("turned", values.clone().transpose(0, 2)),
            ("scalar", values[1, 2, 3].clone()),
            ("none", zeros([0, 3], type)));
        TorchCheckpoint.Save(File, saved);

        using var loaded = new Bag(
            ("plain", zeros([2, 3, 4], type)),
            ("turned", zeros([3, 2, 4], type).permute(2, 0, 1)),
            ("scalar", zeros([], type)),
            ("none", zeros([0, 3], type)));
        Dictionary<string, Tensor> before = loaded.state_dict();
        nint[] handles = [.. before.Values.Select(t => t.Handle)];
        using Tensor turned = before["turned"].transpose(0, 2);
        Assert.False(before["turned"].is_contiguous());

        // A view of the same memory shows the loaded values, because no tensor was replaced.
        TorchCheckpoint.Load(File, loaded);
        Assert.Equal(handles, loaded.state_dict().Values.Select(t => t.Handle));
        Assert.True(turned.transpose(0, 2).eq(values.transpose(0, 2)).all().item<bool>());
        foreach ((string name, Tensor tensor) in saved.state_dict())
            Assert.True(tensor.eq(loaded.state_dict()[name]).all().item<bool>(), name);
    }

    [Fact]
    public void An_attached_adapter_exchanges_the_loaded_weights()
    {
        using Sequential saved = Nets.Convolutional().Filled(3);
        using Adam unneeded = optim.Adam(saved.parameters());
        TorchCheckpoint.Save(File, saved, unneeded);
        using Sequential net = Nets.Convolutional().Filled(1);
        using var set = new ModuleParameterSet(net);
        set.Load();
        TorchCheckpoint.Load(File, net);
        set.Load();
        Assert.All(Enumerable.Range(0, set.Layout.Tensors.Length), i => Assert.All(set.Floats(i).ToArray(), v => Assert.Equal(3, v)));
    }

    [Theory]
    [InlineData(true, 2)]
    [InlineData(false, 1)]
    public void A_worker_that_returns_takes_the_model_of_a_peer_or_else_its_checkpoint(bool peerTrains, float expected)
    {
        using Linear saved = Filled(1), theirs = Filled(2), own = Filled(0);
        var cluster = new VirtualCluster(new() { Workers = [new("back", "back", 1), new("peer", "peer", 1)] }, seed: 1);
        using (DpwaTorchAdapter before = Join(saved, 0))
            TorchCheckpoint.Save(File, saved, adapter: before);
        cluster.Kill(0);
        using DpwaTorchAdapter peer = Join(theirs, 1);
        if (peerTrains)
            peer.UpdateSend(0);
        using DpwaTorchAdapter back = Join(own, 0);

        if (!back.Connection.Bootstrap().HasModel)
            TorchCheckpoint.Load(File, own, adapter: back);
        back.UpdateSend(0);
        Assert.Equal(expected, own.bias!.detach()[0].item<float>());

        DpwaTorchAdapter Join(Linear net, int index) => new(net, [], null, set => cluster.Connect(index, set));
    }

    [Fact]
    public void A_mismatched_checkpoint_lists_the_differences_and_changes_nothing()
    {
        using Sequential saved = Nets.Convolutional().Filled(3);
        using SGD momentum = optim.SGD(saved.parameters(), 0.5, momentum: 0.9);
        Step(saved, momentum);
        TorchCheckpoint.Save(File, saved, momentum);

        using Sequential other = nn.Sequential(("conv", nn.Conv2d(3, 4, 5)), ("bn", nn.BatchNorm2d(4)), ("extra", nn.Linear(1, 1)));
        other.Filled(1);
        using SGD sgd = optim.SGD(other.parameters(), 0.125, momentum: 0.9);
        string refusal = Refusal(() => TorchCheckpoint.Load(File, other, sgd));
        foreach (
            string part in new[]
            {
                "'conv.weight' is F32[4,3,3,3], expected F32[4,3,5,5]",
                "missing tensor 'extra.weight'",
                "unexpected tensor fc.weight F32[2,16]",
                "has different parameters, or a different order or grouping of them. Before loading, unfreeze the layers",
            })
            Assert.Contains(part, refusal, StringComparison.Ordinal);
        Assert.All(other.Floating(), t => Assert.True(t.eq(1).all().item<bool>()));
        Assert.Equal(0.125, sgd.ParamGroups.Single().LearningRate);

        using Sequential same = Nets.Convolutional().Filled(1);
        using Adam adam = optim.Adam(same.parameters());
        Assert.Contains("its optimizer is SGD, not Adam", Refusal(() => TorchCheckpoint.Load(File, same, adam)), StringComparison.Ordinal);
        using var worker = new DpwaTorchAdapter(same, "w1", new DpwaOptions { Workers = [new("w1", "127.0.0.1", 0)] });
        Assert.Matches("unexpected tensor dpwa.optimizer.conv", Refusal(() => TorchCheckpoint.Load(File, same, adapter: worker)));
        using SGD right = optim.SGD(same.parameters(), 1, momentum: 0.5);
        Assert.Contains(
            "it contains no worker state", Refusal(() => TorchCheckpoint.Load(File, same, right, worker)), StringComparison.Ordinal);
        Assert.All(same.Floating(), t => Assert.True(t.eq(1).all().item<bool>()));
        TorchCheckpoint.Load(File, same, right);
        Assert.Equal((0.5, 0.9), (right.ParamGroups.Single().LearningRate, ((SGD.Options)right.state_dict().Options[0]).momentum));
    }

    [Fact]
    public void Loading_clears_momentum_that_the_checkpoint_lacks()
    {
        using Sequential net = Nets.Convolutional();
        using SGD optimizer = optim.SGD(net.parameters(), 0.5, momentum: 0.9);
        TorchCheckpoint.Save(File, net, optimizer);
        Step(net, optimizer);
        Assert.All(optimizer.state_dict().State.Cast<SGD.State>(), s => Assert.NotNull(s.momentum_buffer));
        TorchCheckpoint.Load(File, net, optimizer);
        Assert.All(optimizer.state_dict().State.Cast<SGD.State>(), s => Assert.Null(s.momentum_buffer));
    }

    [Theory]
    [InlineData("dpwa.random.cpu", "U8", "its random state is invalid")]
    [InlineData("dpwa.optimizer.fc.bias.momentum_buffer", "I64", "'dpwa.optimizer.fc.bias.momentum_buffer' is I64[2], expected F32[2]")]
    public void Values_that_would_crash_torch_are_rejected_before_anything_is_changed(string name, string type, string why)
    {
        using Sequential saved = Nets.Convolutional().Filled(3);
        using SGD momentum = optim.SGD(saved.parameters(), 0.5, momentum: 0.9);
        Step(saved, momentum);
        TorchCheckpoint.Save(File, saved, momentum);
        using (var file = new CheckpointFile(File))
        {
            LiveTensor[] forged =
            [
                .. file
                    .Tensors.Select(tensor => tensor.Name == name ? tensor with { Type = Enum.Parse<StoredType>(type) } : tensor)
                    .Select(Empty),
            ];
            CheckpointFile.Write(File, forged, file.Texts.Where(text => text.Key != "dpwa.checkpoint"));
        }

        using Sequential net = Nets.Convolutional().Filled(1);
        using SGD fresh = optim.SGD(net.parameters(), 0.125, momentum: 0.5);
        _ = random.manual_seed(5);
        using Tensor before = random.get_rng_state();
        Assert.Contains(why, Refusal(() => TorchCheckpoint.Load(File, net, fresh)), StringComparison.Ordinal);
        Assert.All(net.Floating(), t => Assert.True(t.eq(1).all().item<bool>()));
        Assert.Equal(0.125, fresh.ParamGroups.Single().LearningRate);
        using Tensor after = random.get_rng_state();
        Assert.Equal(before.bytes.ToArray(), after.bytes.ToArray());
    }

    [Fact]
    public void Reserved_names_and_unsupported_types_are_rejected()
    {
        using var dpwa = new Bag(("x", zeros(1)));
        dpwa.register_module("dpwa", nn.Linear(1, 1));
        Assert.Contains(
            "dpwa.weight", Assert.Throws<ArgumentException>(() => TorchCheckpoint.Save(File, dpwa)).Message, StringComparison.Ordinal);
        using var complex = new Bag(("z", zeros(1, ScalarType.ComplexFloat32)));
        Assert.Contains(
            "'z'", Assert.Throws<ArgumentException>(() => TorchCheckpoint.Save(File, complex)).Message, StringComparison.Ordinal);
        Assert.False(System.IO.File.Exists(File));
    }

    /// <summary>
    /// A reader that follows the specification of the format, in plain Python, must read the same values that torch
    /// has.
    /// </summary>
    [Fact]
    public async Task Python_reads_the_tensors()
    {
        using Sequential net = Nets.Convolutional();
        TorchCheckpoint.Save(File, net, notes: new Dictionary<string, string> { ["epoch"] = "7" });
        string script = Path.Combine(AppContext.BaseDirectory, "Checkpoints", "read_safetensors.py");
        Process? python = null;
        try
        {
            python = Process.Start(
                new ProcessStartInfo("python3", [script, File, "fc.bias"]) { RedirectStandardOutput = true, UseShellExecute = false });
        }
        catch (System.ComponentModel.Win32Exception)
        {
            Assert.Skip("There is no python3 here.");
        }

        using (python)
        {
            string[] output = (await python!.StandardOutput.ReadToEndAsync(TestContext.Current.CancellationToken)).Split(
                '\n', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries);
            await python.WaitForExitAsync(TestContext.Current.CancellationToken);
            Assert.Equal(0, python.ExitCode);
            Assert.Equal(
                [
                    "epoch 7",
                    .. net.state_dict()["fc.bias"]
                        .data<float>()
                        .Select(v => BitConverter.SingleToInt32Bits(v).ToString(System.Globalization.CultureInfo.InvariantCulture)),
                ],
                output);
        }
    }

    private static LiveTensor Empty(StoredTensor tensor) =>
        new(tensor, copy => copy(new byte[tensor.ByteLength]), copy => copy(new byte[tensor.ByteLength]));

    private static void Step(Sequential net, SGD optimizer)
    {
        using DisposeScope scope = NewDisposeScope();
        net.forward(ones(2, 3, 4, 4)).mean().backward();
        optimizer.step();
    }

    private string Refusal(Action load)
    {
        DpwaCheckpointException error = Assert.Throws<DpwaCheckpointException>(load);
        Assert.Contains($"'{File}'", error.Message, StringComparison.Ordinal);
        return error.Message;
    }
}
