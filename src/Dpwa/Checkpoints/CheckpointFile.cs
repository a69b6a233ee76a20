using System.Buffers.Binary;
using System.Collections.Immutable;
using System.Security.Cryptography;
using Dpwa.Configuration;
using Dpwa.Storage;

namespace Dpwa.Checkpoints;

/// <summary>
/// A checkpoint: the length of its header as a u64 (little-endian), the <see cref="CheckpointHeader"/>, and the elements
/// of the tensors. Writing and reading need little more memory than the header.
/// </summary>
/// <remarks>
/// The format is safetensors, with a SHA-256 checksum. A file that is damaged or does not fit must not leave a model
/// half loaded. So the constructor verifies the checksum, callers add their own objections with <see cref="Refuse"/>,
/// and <see cref="Load"/> compares all names, types and shapes before it changes the first tensor. An instance keeps
/// its file open, and is not thread-safe.
/// </remarks>
internal sealed class CheckpointFile : IDisposable
{
    /// <summary>The prefix of names that belong to the library.</summary>
    public const string Reserved = "dpwa.";

    /// <summary>The maximum length of the header in bytes, as in other readers of the format.</summary>
    private const int MaxHeader = 100_000_000;

    /// <summary>The maximum number of problems that an error message lists.</summary>
    private const int MaxProblems = 10;

    /// <summary>The number of bytes that are read at a time to verify the checksum.</summary>
    private const int HashBufferBytes = 1 << 20;

    /// <summary>The metadata without which Hugging Face's libraries refuse a file of weights.</summary>
    public static readonly KeyValuePair<string, string> Format = new("format", "pt");

    private readonly FileStream _file;
    private readonly Dictionary<string, long> _offsets = new(StringComparer.Ordinal);
    private readonly List<string> _problems = [];

    /// <summary>Opens a file and verifies its whole content, or only its header.</summary>
    /// <exception cref="DpwaCheckpointException">The file does not exist, cannot be read, is damaged or incomplete, or
    /// is not a checkpoint of this library.</exception>
    public CheckpointFile(string path, bool verifiesData = true)
    {
        ArgumentException.ThrowIfNullOrEmpty(path);
        Location = path;
        try
        {
            _file = new(path, FileMode.Open, FileAccess.Read, FileShare.Read | FileShare.Delete, bufferSize: 0, FileOptions.SequentialScan);
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException)
        {
            throw new DpwaCheckpointException($"The checkpoint '{path}' does not exist.", e);
        }
        catch (Exception e) when (IsIOError(e))
        {
            throw Unreadable(e);
        }

        try
        {
            CheckpointHeader header = Verify(verifiesData);
            Texts = header.Texts;
            long offset = _file.Length - header.Tensors.Sum(tensor => tensor.ByteLength);
            foreach (StoredTensor tensor in header.Tensors)
            {
                _offsets.Add(tensor.Name, offset);
                offset += tensor.ByteLength;
            }

            Tensors = header.Tensors.Remove(CheckpointHeader.Digest);
        }
        catch (Exception e)
        {
            _file.Dispose();
            if (e is FormatException)
                throw new DpwaCheckpointException($"The checkpoint '{path}' {UntrustedText.Printable(e.Message)}.", e);
            if (IsIOError(e))
                throw Unreadable(e);
            throw;
        }
    }

    /// <summary>The path of the file.</summary>
    public string Location { get; }

    public ImmutableArray<StoredTensor> Tensors { get; }

    /// <summary>The metadata in the file, including the library's own keys.</summary>
    public IReadOnlyDictionary<string, string> Texts { get; }

    /// <summary>The user's metadata.</summary>
    public IReadOnlyDictionary<string, string> Notes =>
        Texts.Where(text => !text.Key.StartsWith(Reserved, StringComparison.Ordinal)).ToDictionary(StringComparer.Ordinal);

    /// <summary>
    /// Writes a file. It replaces an earlier one only when it is complete and on the disk.
    /// </summary>
    /// <param name="path">The path. Missing folders are created.</param>
    /// <param name="tensors">The tensors.</param>
    /// <param name="texts">The library's metadata.</param>
    /// <param name="notes">The user's metadata.</param>
    /// <param name="hasDigest">
    /// false to put the checksum into the metadata, because other programs would take it for a weight. The tensors are then read twice.
    /// </param>
    /// <param name="mode">The permissions; null for those of an earlier file, or the usual ones.</param>
    /// <exception cref="ArgumentException">A name is reserved or used twice, or the file could not be read back.</exception>
    /// <exception cref="DpwaCheckpointException">The file cannot be written. An earlier one is unchanged.</exception>
    public static void Write(
        string path,
        IEnumerable<LiveTensor> tensors,
        IEnumerable<KeyValuePair<string, string>> texts,
        IReadOnlyDictionary<string, string>? notes = null,
        bool hasDigest = true,
        UnixFileMode? mode = null)
    {
        ArgumentException.ThrowIfNullOrEmpty(path);
        if (notes?.Keys.FirstOrDefault(name => name.StartsWith(Reserved, StringComparison.Ordinal)) is { } reserved)
            throw new ArgumentException($"The metadata key '{reserved}' is invalid: the prefix '{Reserved}' is reserved.", nameof(notes));

        // A program may save in every worker, and a trial must not replace the checkpoints of a real run.
        if (TrialMode.IsOn)
            return;

        // Larger elements first, so that all are aligned, as some readers that map the file require.
        LiveTensor[] ordered = [.. tensors.OrderByDescending(tensor => tensor.Stored.ElementSize)];
        ImmutableArray<StoredTensor> stored = [.. ordered.Select(tensor => tensor.Stored)];
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        if (!hasDigest)
        {
            foreach (LiveTensor tensor in ordered)
                tensor.Save(bytes => hash.AppendData(bytes));
            string checksum = Convert.ToHexStringLower(hash.GetHashAndReset());
            texts = texts.Append(KeyValuePair.Create(CheckpointHeader.Digest.Name, checksum));
        }

        var header = new CheckpointHeader(
            hasDigest ? stored.Add(CheckpointHeader.Digest) : stored,
            texts.Concat(notes ?? new Dictionary<string, string>()).ToDictionary(StringComparer.Ordinal));
        byte[] json = header.Encode();
        ThrowIfUnreadable(path, header, json);

        DurableFile? file = null;
        try
        {
            using (file = new DurableFile(path, mode))
            {
                WriteContent(file.Stream, json, ordered, hasDigest ? hash : null);
                file.Commit();
            }
        }
        catch (Exception e) when (IsIOError(e))
        {
            throw new DpwaCheckpointException(
                file is { IsInPlace: true }
                    ? $"The checkpoint '{path}' has been written, but may be lost after a power failure: {e.Message}"
                    : $"The checkpoint '{path}' could not be written: {e.Message.TrimEnd('.')}. Any previous checkpoint at this path is "
                        + "unchanged.",
                e,
                isTransient: true);
        }
    }

    /// <summary>Returns a layout with the tensors of the file. It takes them all for parameters, because the format has no roles.</summary>
    /// <exception cref="DpwaCheckpointException">They cannot be exchanged, for example because one has integers.</exception>
    public ParameterLayout Layout()
    {
        try
        {
            return new ParameterLayout(Tensors.Select(tensor => tensor.ToParameter()).SelectMany(ParameterLayout.Split));
        }
        catch (ArgumentException e)
        {
            throw new DpwaCheckpointException($"The checkpoint '{Location}' has no usable model: {UntrustedText.Printable(e.Message)}", e);
        }
    }

    /// <summary>Adds a reason to reject the file, as the end of a sentence.</summary>
    public void Refuse(string problem) => _problems.Add(problem);

    /// <summary>
    /// Loads all of these tensors, or changes nothing if there is any reason to reject the file.
    /// </summary>
    /// <param name="tensors">The tensors.</param>
    /// <param name="ignores">Returns true for the names of other tensors that the file may have; null if it may have none.</param>
    /// <exception cref="DpwaCheckpointException">The file does not fit; the message lists the reasons. Or the disk has
    /// failed since the file was verified.</exception>
    public void Load(IReadOnlyCollection<LiveTensor> tensors, Predicate<string>? ignores = null)
    {
        if (FindMismatch(tensors, ignores) is { } mismatch)
            throw new DpwaCheckpointException($"The checkpoint '{Location}' cannot be loaded: {mismatch}. Nothing was changed.");
        foreach (LiveTensor tensor in tensors)
        {
            _file.Position = _offsets[tensor.Stored.Name];
            tensor.Load(Fill);
        }
    }

    /// <summary>Returns the reasons why <see cref="Load"/> would fail for some tensors; null if there are none.</summary>
    public string? FindMismatch(IReadOnlyCollection<LiveTensor> tensors, Predicate<string>? ignores = null)
    {
        var left = Tensors.ToDictionary(tensor => tensor.Name, StringComparer.Ordinal);
        foreach (StoredTensor expected in tensors.Select(tensor => tensor.Stored))
        {
            if (!left.Remove(expected.Name, out StoredTensor? stored))
                Refuse($"missing tensor '{expected.Name}' (expected {expected.Form})");
            else if (stored != expected)
                Refuse($"tensor '{expected.Name}' is {stored.Form}, expected {expected.Form}");
        }

        foreach (StoredTensor tensor in left.Values)
        {
            if (ignores?.Invoke(tensor.Name) is not true)
                Refuse($"unexpected tensor {tensor}");
        }

        if (_problems.Count == 0)
            return null;
        string more = _problems.Count > MaxProblems ? $"; and {_problems.Count - MaxProblems} more" : "";
        return string.Join("; ", _problems.Take(MaxProblems).Select(UntrustedText.Printable)) + more;
    }

    /// <summary>Reads the first elements of a tensor.</summary>
    public void ReadStart(StoredTensor tensor, Span<byte> destination)
    {
        _file.Position = _offsets[tensor.Name];
        Fill(destination);
    }

    public void Dispose() => _file.Dispose();

    /// <summary>Writes the header and the tensors. If a hash is given, their checksum follows.</summary>
    private static void WriteContent(Stream stream, byte[] json, LiveTensor[] tensors, IncrementalHash? hash)
    {
        long written = 0;
        Put(BitConverter.GetBytes((long)json.Length));
        Put(json);
        foreach (LiveTensor tensor in tensors)
        {
            written = 0;
            tensor.Save(Put);
            if (written != tensor.Stored.ByteLength)
            {
                throw new InvalidOperationException(
                    $"Tensor {tensor.Stored} has {tensor.Stored.ByteLength} bytes, but {written} were written.");
            }
        }

        stream.Write(hash?.GetHashAndReset() ?? []);

        void Put(Span<byte> bytes)
        {
            hash?.AppendData(bytes);
            stream.Write(bytes);
            written += bytes.Length;
        }
    }

    /// <summary>Throws if the header could not be read back, so that an unreadable file never replaces a good one.</summary>
    private static void ThrowIfUnreadable(string path, CheckpointHeader header, byte[] json)
    {
        try
        {
            var back = CheckpointHeader.Parse(json, header.Tensors.Sum(tensor => tensor.ByteLength));
            if (json.Length > MaxHeader)
                throw new FormatException($"has {json.Length:N0} bytes of tensor names and metadata, but the limit is {MaxHeader:N0}");
            if (!back.Tensors.SequenceEqual(header.Tensors)
                || header.Texts.Any(text => back.Texts.GetValueOrDefault(text.Key) != text.Value))
                throw new FormatException("has a tensor name or metadata that is not valid Unicode");
        }
        catch (FormatException e)
        {
            throw new ArgumentException($"Cannot save the checkpoint '{path}': it {e.Message}.", e);
        }
    }

    private CheckpointHeader Verify(bool verifiesData)
    {
        Span<byte> start = stackalloc byte[sizeof(ulong)];
        if (_file.Length < start.Length)
            throw new FormatException($"is incomplete: it has {_file.Length} bytes");
        _file.ReadExactly(start);
        ulong length = BinaryPrimitives.ReadUInt64LittleEndian(start);
        if (length > MaxHeader)
            throw new FormatException(
                $"has a header of {length} bytes, more than the maximum of {MaxHeader}: it is corrupted, or not a safetensors file. "
                    + "If your framework has written it, load it with that framework");
        long dataLength = _file.Length - start.Length - (long)length;
        if (dataLength < 0)
            throw new FormatException($"is incomplete: its header has {length} bytes, but the file contains {_file.Length - start.Length}");

        byte[] json = new byte[length];
        _file.ReadExactly(json);
        var header = CheckpointHeader.Parse(json, dataLength);
        if (verifiesData)
            VerifyChecksum(header, start, json, dataLength);
        return header;
    }

    /// <summary>
    /// Reads the rest of the file, and checks its hash. A checksum at the end of the file covers the header too, while one in the
    /// metadata covers only the data.
    /// </summary>
    private void VerifyChecksum(CheckpointHeader header, ReadOnlySpan<byte> start, byte[] json, long dataLength)
    {
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        string? inMetadata = header.Texts.GetValueOrDefault(CheckpointHeader.Digest.Name);
        Span<byte> stored = stackalloc byte[inMetadata is null ? SHA256.HashSizeInBytes : 0];
        if (inMetadata is null)
        {
            hash.AppendData(start);
            hash.AppendData(json);
        }

        byte[] chunk = new byte[(int)Math.Min(HashBufferBytes, dataLength)];
        for (long left = dataLength - stored.Length; left > 0; left -= chunk.Length)
        {
            Span<byte> next = chunk.AsSpan(0, (int)Math.Min(chunk.Length, left));
            _file.ReadExactly(next);
            hash.AppendData(next);
        }

        _file.ReadExactly(stored);
        string actual = Convert.ToHexStringLower(hash.GetHashAndReset());
        string expected = inMetadata ?? Convert.ToHexStringLower(stored);
        if (actual != expected)
            throw new FormatException("is corrupted: its SHA-256 checksum does not match its content");
    }

    private void Fill(Span<byte> elements)
    {
        try
        {
            _file.ReadExactly(elements);
        }
        catch (IOException e)
        {
            throw Unreadable(e);
        }
    }

    private static bool IsIOError(Exception e) => e is IOException or UnauthorizedAccessException or NotSupportedException;

    private DpwaCheckpointException Unreadable(Exception e) =>
        new($"The checkpoint '{Location}' could not be read: {e.Message}", e, isTransient: true);
}
