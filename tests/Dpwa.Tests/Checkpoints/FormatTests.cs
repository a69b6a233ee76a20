using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Text;
using Dpwa.Checkpoints;

namespace Dpwa.Tests.Checkpoints;

public sealed class FormatTests : IDisposable
{
    private const string Version = """ "__metadata__":{"dpwa.checkpoint":"1"} """;
    private readonly TemporaryCheckpoint _scratch = new();

    public void Dispose() => _scratch.Dispose();

    [Fact]
    public void Every_element_type_round_trips_exactly()
    {
        LiveTensor[] saved = Tensors(new Random(1)), loaded = Tensors(random: null);
        CheckpointFile.Write(_scratch.Path, saved, [], new Dictionary<string, string> { ["note"] = "é\n\u0001" });
        using var file = new CheckpointFile(_scratch.Path);
        file.Load(loaded);
        Assert.Equal("é\n\u0001", file.Notes["note"]);
        Assert.Equal(saved.Select(Bytes), loaded.Select(Bytes));

        static LiveTensor[] Tensors(Random? random) =>
        [
            .. from type in Enum.GetValues<StoredType>()
               from shape in new long[][] { [], [3, 0], [3, 5] }
               let tensor = new StoredTensor($"{type} ü \"q\" {shape.Length}{shape.LastOrDefault()}", type, [.. shape])
               let values = new byte[tensor.ByteLength]
               select TemporaryCheckpoint.Tensor(tensor.Name, type, shape, Fill(values, random)),
        ];

        static byte[] Fill(byte[] values, Random? random)
        {
            random?.NextBytes(values);
            return values;
        }

        static byte[] Bytes(LiveTensor tensor)
        {
            byte[] bytes = [];
            tensor.Save(values => bytes = values.ToArray());
            return bytes;
        }
    }

    [Fact]
    public void The_file_follows_the_specification_of_safetensors_and_its_elements_are_aligned()
    {
        _scratch.Save(
            TemporaryCheckpoint.Tensor("bytes", StoredType.U8, [3], new byte[3]),
            TemporaryCheckpoint.Tensor("halves", StoredType.BF16, [3], new byte[6]),
            TemporaryCheckpoint.Tensor("doubles", StoredType.F64, [1], new byte[8]));

        byte[] file = File.ReadAllBytes(_scratch.Path);
        int length = (int)BinaryPrimitives.ReadUInt64LittleEndian(file);
        Assert.Equal(0, (8 + length) % 8);
        Assert.Equal(
            "{" + Version.Trim()
                + Tensor("doubles", "F64", "[1]", "[0,8]") + Tensor("halves", "BF16", "[3]", "[8,14]")
                + Tensor("bytes", "U8", "[3]", "[14,17]") + Tensor("dpwa.sha256", "U8", "[32]", "[17,49]") + "}",
            Encoding.UTF8.GetString(file, 8, length).TrimEnd(' '));
        Assert.Equal(8 + length + 49, file.Length);
        Assert.Equal(SHA256.HashData(file.AsSpan(..^32)), file[^32..]);
    }

    /// <summary>In the data, there is room for four bytes before the checksum.</summary>
    [Theory]
    [InlineData("U8", "[4]", "[0,5]", "do not match its size")]
    [InlineData("U8", "[4]", "[4,0]", "do not match its size")]
    [InlineData("U8", "[4]", "[1,5]", "starts at 1")]
    [InlineData("U8", "[3]", "[0,3]", "starts at 4, but the previous one ends at 3")]
    [InlineData("F8_E4M3", "[4]", "[0,4]", "element type 'F8_E4M3'")]
    [InlineData("F64", "[4611686018427387904,4611686018427387904]", "[0,4]", "invalid header")]
    [InlineData("U8", "[9223372036854775808]", "[0,4]", "invalid header")]
    [InlineData("U8", "[-4,-1]", "[0,4]", "negative number")]
    public void An_impossible_tensor_is_rejected_even_if_the_checksum_is_valid(string type, string shape, string offsets, string why)
    {
        Forge("{" + Version + Tensor("a", type, shape, offsets) + Tensor("dpwa.sha256", "U8", "[32]", "[4,36]") + "}");
        Assert.Contains(why, _scratch.Refusal(), StringComparison.Ordinal);
    }

    [Fact]
    public void A_file_with_duplicates_or_of_another_program_or_version_is_rejected()
    {
        string tensors = Tensor("a", "U8", "[4]", "[0,4]") + Tensor("dpwa.sha256", "U8", "[32]", "[4,36]") + "}";
        foreach (
            (string header, string why) in new[]
            {
                ("[]", "invalid header"),
                ("{" + Version + Tensor("a", "U8", "[4]", "[0,4]") + tensors, "Duplicate property 'a'"),
                ("{" + tensors[1..], "not saved by Dpwa"),
                ("{" + Version.Replace('1', '2') + tensors, "version 2"),
                ("{" + Version + Tensor("a", "U8", "[36]", "[0,36]") + "}", "checksum"),
            })
        {
            Forge(header);
            Assert.Contains(why, _scratch.Refusal(), StringComparison.Ordinal);
        }
    }

    [Fact]
    public void A_missing_file_and_a_folder_are_reported()
    {
        Assert.Contains("does not exist", _scratch.Refusal(), StringComparison.Ordinal);
        string message = Assert.Throws<DpwaCheckpointException>(() => new CheckpointFile(_scratch.Folder)).Message;
        Assert.Contains(_scratch.Folder, message, StringComparison.Ordinal);
    }

    [Fact]
    public void A_file_that_could_not_be_read_back_is_not_written()
    {
        _scratch.Save();
        byte[] before = File.ReadAllBytes(_scratch.Path);
        LiveTensor a = TemporaryCheckpoint.Tensor("a", StoredType.U8, [1], [0]);
        foreach (string note in new[] { null!, "\ud800" })
        {
            var notes = new Dictionary<string, string> { ["note"] = note };
            Assert.Throws<ArgumentException>(() => CheckpointFile.Write(_scratch.Path, [a], [], notes));
        }

        foreach (string name in new[] { "a", "__metadata__", "dpwa.sha256", "\ud800" })
            Assert.Throws<ArgumentException>(() => _scratch.Save(a, TemporaryCheckpoint.Tensor(name, StoredType.U8, [1], [0])));
        Assert.Equal(before, File.ReadAllBytes(_scratch.Path));
        Assert.Equal([_scratch.Path], Directory.GetFiles(_scratch.Folder));
    }

    /// <summary>Returns an entry of a header, which follows another one.</summary>
    private static string Tensor(string name, string type, string shape, string offsets) =>
        $$""","{{name}}":{"dtype":"{{type}}","shape":{{shape}},"data_offsets":{{offsets}}}""";

    /// <summary>Writes a file with this header, the data 1, 2, 3, 4 and a valid checksum.</summary>
    private void Forge(string json)
    {
        byte[] header = Encoding.Latin1.GetBytes(json);
        byte[] content = [.. BitConverter.GetBytes((long)header.Length), .. header, 1, 2, 3, 4];
        File.WriteAllBytes(_scratch.Path, [.. content, .. SHA256.HashData(content)]);
    }
}
