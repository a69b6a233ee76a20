using System.Buffers.Binary;
using System.Security.Cryptography;
using Dpwa.Checkpoints;
using Dpwa.Replication;

namespace Dpwa.Fuzz.Targets.Files;

/// <summary>
/// A checkpoint of a small model and its worker. Promises: the file is rejected by name and nothing changes, or it is
/// loaded completely; what was loaded can be saved and loaded again with the same result. There are no other
/// exceptions, and lengths in the header do not cause large allocations.
/// </summary>
internal sealed class CheckpointTarget : FuzzTarget
{
    private static readonly DpwaOptions Options = new() { Workers = [new("w1", "127.0.0.1", 0)], Transport = TransportChoice.Tcp };
    private static readonly ParameterLayout Layout = new(
    [
        new TensorInfo("weight", [2, 3], ElementType.Float32, TensorRole.Parameter),
        new TensorInfo("running_var", [], ElementType.Float64, TensorRole.Statistic),
        new TensorInfo("größe", [1], ElementType.BFloat16, TensorRole.Parameter),
    ]);

    /// <summary>A load looks at the neighbors of a file, and at those of a numbered folder. So the file lies two folders deep.</summary>
    private static readonly string Root = Path.Combine(Path.GetTempPath(), $"dpwa-fuzz-{Environment.ProcessId}");
    private static readonly string Subfolder = Path.Combine(Root, "checkpoints");

    private readonly string _path = Path.Combine(Subfolder, "model.safetensors");
    private ArrayModel _model = new(Layout);
    private DpwaConnection? _worker;

    public override string Name => "checkpoints";

    public override string Extension => ".safetensors";

    public override IReadOnlyList<byte[]> Words { get; } =
    [
        .. Texts("""
            { } [ ] : , " \ \u001b[31m \uD800 \u202E null true 0 -1 1e3 1.5 9223372036854775807 4611686018427387904 18446744073709551616
            "__metadata__" "dtype" "shape" "data_offsets" "F32" "U8" "I64" "BF16" "BOOL" "F8_E4M3" "7" [] [0] [1,1] [32] [0,0]
            "dpwa.sha256" "dpwa.checkpoint":"1" "dpwa.clock":" "dpwa.step":" "dpwa.weight":" NaN Infinity 1e999 "note":" /**/ é
            "x":{"dtype":"U8","shape":[0],"data_offsets":[0,0]},
            """.Split((char[]?)null, StringSplitOptions.RemoveEmptyEntries)),
        .. Texts("\uFEFF", "   "),
    ];

    /// <summary>Includes a new worker for each file that is loaded, and the buffer to read the file.</summary>
    public override long MaxAllocated(int length) => 2 * 1024 * 1024 + 256L * length;

    /// <summary>Sets the length of the header, usually to the end of the last object, and the checksum.</summary>
    public override byte[] Repair(byte[] input, Random random)
    {
        const int length = sizeof(ulong);
        if (input.Length < length + SHA256.HashSizeInBytes)
            return input;
        Span<byte> content = input.AsSpan(..^SHA256.HashSizeInBytes);
        int end = content.LastIndexOf((byte)'}') + 1;
        while (end < content.Length && content[end] == ' ')
            end++;
        if (random.Next(4) != 0 && end > length)
            BinaryPrimitives.WriteUInt64LittleEndian(content, (ulong)(end - length));
        if (random.Next(16) != 0)
            SHA256.HashData(content, input.AsSpan(content.Length));
        return input;
    }

    public override IEnumerable<byte[]> Seeds()
    {
        Directory.CreateDirectory(Subfolder);
        var model = new ArrayModel(Layout);
        using var worker = new DpwaConnection("w1", Options, model);
        DpwaCheckpoint.Save(_path, worker, new Dictionary<string, string>(StringComparer.Ordinal) { ["epoch"] = "3", ["größe"] = "\"\n" });
        byte[] whole = File.ReadAllBytes(_path);
        CheckpointFile.Write(_path, LiveTensor.Of(model), []);
        byte[] bare = File.ReadAllBytes(_path);
        Directory.Delete(Root, recursive: true);
        return [whole, bare];
    }

    public override bool Check(byte[] input)
    {
        _worker ??= new DpwaConnection("w1", Options, _model);
        Directory.CreateDirectory(Subfolder);
        File.WriteAllBytes(_path, input);
        try
        {
            return Load(_worker, _model);
        }
        finally
        {
            Directory.Delete(Root, recursive: true);
        }
    }

    private bool Load(DpwaConnection worker, ArrayModel model)
    {
        IReadOnlyDictionary<string, string> notes;
        try
        {
            notes = DpwaCheckpoint.Load(_path, worker);
        }
        catch (DpwaCheckpointException e)
        {
            Require(
                e.Message.Contains($"'{_path}'", StringComparison.Ordinal) && !e.IsTransient,
                "a refusal does not name the file, or says that it may pass");
            ForPeople.Check(e.Message, longest: 4000);
            Require(model.HasContentOf(new ArrayModel(Layout)), "a file was refused and the model changed");
            Require(worker.Worker.Checkpoints.Capture().Value is { Clock: 0, Step: 0 }, "a file was refused and the worker changed");
            return false;
        }

        // A worker that has loaded a checkpoint cannot be used for the next input.
        using DpwaConnection begun = worker;
        (_worker, _model) = (null, new(Layout));
        CheckpointState state = worker.Worker.Checkpoints.Capture().Value;
        Require(double.IsFinite(state.Clock) && state is { Clock: >= 0, Step: >= 0 }, "a state was loaded that is none");

        DpwaCheckpoint.Save(_path, worker, notes);
        var again = new ArrayModel(Layout);
        using var next = new DpwaConnection("w1", Options, again);
        IReadOnlyDictionary<string, string> notesAgain = DpwaCheckpoint.Load(_path, next);
        Require(again.HasContentOf(model), "a model is not loaded as it was saved");
        Require(next.Worker.Checkpoints.Capture().Value == state, "a worker is not loaded as it was saved");
        Require(notesAgain.Count == notes.Count && notes.All(n => notesAgain[n.Key] == n.Value), "notes are not loaded as they were saved");
        return true;
    }
}
