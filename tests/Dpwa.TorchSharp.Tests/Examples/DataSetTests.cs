using System.IO.Compression;
using System.Security.Cryptography;
using Dpwa.Examples.Vision;
using Dpwa.Examples.Vision.Data;
using Dpwa.Tests.Shared;

namespace Dpwa.TorchSharp.Tests.Examples;

public sealed class DataSetTests : IDisposable
{
    private const int Cifar10Record = 1 + 3 * 32 * 32;
    private readonly TemporaryFolder _directory = new();

    public void Dispose() => _directory.Dispose();

    [Fact]
    public void Mnist_is_read_from_plain_and_from_compressed_files()
    {
        WriteMnist();
        byte[] plain = File.ReadAllBytes(_directory["train-images-idx3-ubyte"]);
        File.Delete(_directory["train-images-idx3-ubyte"]);
        using (var stream = new GZipStream(File.Create(_directory["train-images-idx3-ubyte.gz"]), CompressionLevel.Fastest))
            stream.Write(plain);

        var data = DataSet.Load(_directory.Location);
        Assert.Equal(new ImageShape(1, 28, 28), data.Shape);
        Assert.Equal([0, 1, 2], data.Train.Labels);
        Assert.Equal(plain[16..], data.Train.Pixels);
        Assert.Equal(Images(2).AsSpan(16 + 784), data.Test.Image(1));
    }

    [Fact]
    public void Cifar10_is_read_in_the_order_of_its_files()
    {
        _directory.Write("data_batch_2.bin", Cifar10(7));
        _directory.Write("data_batch_1.bin", Cifar10(3, 9));
        _directory.Write("test_batch.bin", Cifar10(0));
        var data = DataSet.Load(_directory.Location);
        Assert.Equal(new ImageShape(3, 32, 32), data.Shape);
        Assert.Equal([3, 9, 7], data.Train.Labels);
        Assert.Equal(Cifar10(9).AsSpan(1), data.Train.Image(1));
    }

    /// <summary>The second header asks for more memory than there is.</summary>
    [Theory]
    [InlineData("train-images-idx3-ubyte", "00000801 00000003", "0x00000801")]
    [InlineData("train-images-idx3-ubyte", "00000803 7FFFFFFF 00010000 00010000", "damaged")]
    [InlineData("t10k-images-idx3-ubyte", "00000803 00000002 0000001C 0000001C 00", "truncated")]
    [InlineData("train-labels-idx1-ubyte", "00000801 00000002 0001", "2 labels")]
    [InlineData("t10k-labels-idx1-ubyte", "00000801 00000002 044D", "label 1 is 77")]
    public void A_damaged_file_of_Mnist_is_rejected(string file, string content, string why)
    {
        WriteMnist();
        _directory.Write(file, Convert.FromHexString(content.Replace(" ", "", StringComparison.Ordinal)));
        AssertRefused(why);
    }

    [Fact]
    public void A_damaged_or_missing_file_of_Cifar10_and_another_folder_are_rejected()
    {
        AssertRefused("data_batch_*.bin");
        _directory.Write("data_batch_1.bin", Cifar10(1));
        AssertRefused("not test_batch.bin");
        _directory.Write("test_batch.bin", Cifar10(0));
        _directory.Write("data_batch_1.bin", Cifar10(1, 2).AsSpan(0, Cifar10Record + 100));
        AssertRefused($"{Cifar10Record + 100}");
        _directory.Write("data_batch_1.bin", Cifar10(1, 10));
        AssertRefused("label of image 1 is 10");
    }

    [Fact]
    public void Every_machine_makes_the_same_synthetic_images()
    {
        ImageSet images = SyntheticImages.Images(100, seed: 1);
        const string expected = "E5668A3363E37A2FD6D7FEB90326DDCA1997345E1B172F83CF8F9EA0AE3D3FC4";
        Assert.Equal(expected, Convert.ToHexString(SHA256.HashData([.. images.Pixels, .. images.Labels])));
        Assert.All(images.Labels.Chunk(10), ten => Assert.Equal(10, ten.Distinct().Count()));
    }

    private void WriteMnist()
    {
        foreach ((string part, byte count) in new[] { ("train", (byte)3), ("t10k", (byte)2) })
        {
            _directory.Write($"{part}-images-idx3-ubyte", Images(count));
            _directory.Write($"{part}-labels-idx1-ubyte", [0, 0, 8, 1, 0, 0, 0, count, .. Enumerable.Range(0, count).Select(i => (byte)i)]);
        }
    }

    private void AssertRefused(string why) =>
        Assert.Contains(why, Assert.Throws<VisionException>(() => DataSet.Load(_directory.Location)).Message, StringComparison.Ordinal);

    private static byte[] Images(byte count) =>
        [0, 0, 8, 3, 0, 0, 0, count, 0, 0, 0, 28, 0, 0, 0, 28, .. Enumerable.Range(0, count * 784).Select(i => (byte)(i * 7))];

    // The pixels of a record depend on its label, so that mixed-up records are detected.
    private static byte[] Cifar10(params byte[] labels) =>
        [.. labels.SelectMany(label => Enumerable.Range(0, Cifar10Record).Select(i => i == 0 ? label : (byte)(i * (label + 1))))];
}
