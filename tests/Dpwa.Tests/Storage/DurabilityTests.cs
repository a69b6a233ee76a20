using System.Diagnostics;
using Dpwa.Checkpoints;
using Dpwa.Tests.Checkpoints;

namespace Dpwa.Tests.Storage;

/// <summary>
/// Tests that the previous checkpoint stays intact until the new one is complete, whatever happens during the save.
/// </summary>
public sealed class DurabilityTests : IDisposable
{
    private const int Length = 100_000;
    private readonly TemporaryCheckpoint _scratch = new();

    public void Dispose() => _scratch.Dispose();

    [Theory]
    [InlineData(0)]
    [InlineData(Length / 2)]
    [InlineData(Length)]
    public void A_full_disk_leaves_the_earlier_checkpoint_and_nothing_else(int room)
    {
        Save(1);
        DpwaCheckpointException error = Assert.Throws<DpwaCheckpointException>(() =>
            Save(2, then: () => throw new IOException("No space left on device."), room));
        Assert.True(error.IsTransient);
        Assert.Contains($"'{_scratch.Path}' could not be written: No space left", error.Message, StringComparison.Ordinal);
        Assert.Equal(1, Load());
        Assert.Equal([_scratch.Path], Directory.GetFiles(_scratch.Folder));
    }

    [Fact]
    public void A_tensor_that_changes_its_size_while_it_is_saved_leaves_the_earlier_checkpoint_and_nothing_else()
    {
        Save(1);
        Assert.Equal(
            $"Tensor a U8[{Length}] has {Length} bytes, but 7 were written.",
            Assert.Throws<InvalidOperationException>(() => Save(2, room: 7)).Message);
        Assert.Equal(1, Load());
        Assert.Equal([_scratch.Path], Directory.GetFiles(_scratch.Folder));
    }

    [Fact]
    public void Two_saves_to_the_same_path_do_not_disturb_each_other()
    {
        string best = _scratch.Path + ".best";
        Save(1, then: () =>
        {
            Save(2);
            Assert.Equal(2, Load());
            CheckpointFile.Write(best, [], []);
        });
        Assert.Equal(1, Load());
        Assert.Equal([_scratch.Path, best], Directory.GetFiles(_scratch.Folder).Order());
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Saving_through_a_chain_of_symbolic_links_keeps_them_and_writes_the_file_at_their_end(bool exists)
    {
        Assert.SkipWhen(OperatingSystem.IsWindows(), "Symbolic links need a privilege.");
        string disk = Path.Combine(_scratch.Folder, "disk");
        string file = Path.Combine(disk, "model"), latest = Path.Combine(disk, "run", "latest");
        Directory.CreateDirectory(Path.Combine(disk, "run"));
        if (exists)
            File.WriteAllText(file, "old");

        // The second link is reached through a folder that is a link too, so its ".." is not the scratch folder.
        Directory.CreateSymbolicLink(Path.Combine(_scratch.Folder, "run"), Path.Combine(disk, "run"));
        File.CreateSymbolicLink(latest, "../model");
        File.CreateSymbolicLink(_scratch.Path, "run/latest");
        Save(1);

        Assert.Equal(("run/latest", "../model"), (new FileInfo(_scratch.Path).LinkTarget, new FileInfo(latest).LinkTarget));
        Assert.Equal([file], Directory.GetFiles(disk));
        Assert.Equal(1, Load());
    }

    [Fact]
    public void A_loop_of_symbolic_links_is_an_error()
    {
        Assert.SkipWhen(OperatingSystem.IsWindows(), "Symbolic links need a privilege.");
        File.CreateSymbolicLink(_scratch.Path, _scratch.Path);
        Assert.Contains("loop", Assert.Throws<DpwaCheckpointException>(() => Save(1)).Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Only_unfinished_files_of_the_same_name_are_removed()
    {
        string own = $"{_scratch.Path}.abcdefgh.ijk.saving", other = $"{_scratch.Path}.best.abcdefgh.ijk.saving";
        File.WriteAllText(own, "");
        File.WriteAllText(other, "");
        Save(1);
        Assert.Equal([_scratch.Path, other], Directory.GetFiles(_scratch.Folder).Order());
    }

    [Fact]
    public void The_next_checkpoint_keeps_the_permissions_of_the_last_also_through_a_link()
    {
        if (OperatingSystem.IsWindows())
        {
            Assert.Skip("There are no such permissions here.");
            return;
        }

        Save(1);
        const UnixFileMode own = UnixFileMode.UserRead | UnixFileMode.UserWrite;
        File.SetUnixFileMode(_scratch.Path, own);
        Save(2);
        Assert.Equal(own, File.GetUnixFileMode(_scratch.Path));

        string elsewhere = Path.Combine(_scratch.Folder, "elsewhere");
        File.Move(_scratch.Path, elsewhere);
        File.CreateSymbolicLink(_scratch.Path, elsewhere);
        Save(3);
        Assert.Equal(own, File.GetUnixFileMode(elsewhere));
    }

    [Fact]
    public void An_unwritable_path_is_named_in_the_error()
    {
        File.WriteAllText(_scratch.Path, "a file where a folder should be");
        string path = Path.Combine(_scratch.Path, "w1.safetensors");
        DpwaCheckpointException error = Assert.Throws<DpwaCheckpointException>(() => CheckpointFile.Write(path, [], []));
        Assert.Contains($"'{path}' could not be written", error.Message, StringComparison.Ordinal);
        Assert.True(error.IsTransient);
    }

    [Fact]
    public void Missing_folders_are_created()
    {
        string path = Path.Combine(_scratch.Folder, "x", "y", "w1");
        CheckpointFile.Write(path, [], []);
        new CheckpointFile(path).Dispose();
    }

    [Fact]
    public Task A_process_killed_while_it_saves_leaves_a_checkpoint_that_loads() => KillAsync(cycles: 3);

    /// <summary>Kills a process that saves, again and again, each time at a later position in the file.</summary>
    /// <param name="cycles">The number of kills that must hit a save. Those between two saves do not count.</param>
    internal async Task KillAsync(int cycles)
    {
        long before = 0;
        for (int cycle = 0; cycle < cycles;)
        {
            using var saver = new Process
            {
                StartInfo = new("dotnet", [Path.Combine(AppContext.BaseDirectory, "Dpwa.TestWorker.dll"), "save", _scratch.Path])
                {
                    RedirectStandardOutput = true,
                    UseShellExecute = false,
                },
            };
            Assert.True(saver.Start());

            // The process reports the start of each save.
            for (int saves = 0; saves < 2; saves++)
                Assert.NotNull(await saver.StandardOutput.ReadLineAsync(TestContext.Current.CancellationToken));
            long reached = TestWorker.Saver.Bytes / cycles * cycle;
            while (!Directory.EnumerateFiles(_scratch.Folder, "*.saving").Any(f => LengthOf(f) >= reached))
            {
                TestContext.Current.CancellationToken.ThrowIfCancellationRequested();
                await Task.Yield();
            }

            saver.Kill();
            await saver.WaitForExitAsync(TestContext.Current.CancellationToken);

            cycle += Directory.EnumerateFiles(_scratch.Folder, "*.saving").Any() ? 1 : 0;
            long number = TestWorker.Saver.Load(_scratch.Path);
            Assert.True(number > before, $"cycle {cycle}: save {number} after save {before}");
            before = number;
        }

        Save(1);
        Assert.Equal([_scratch.Path], Directory.GetFiles(_scratch.Folder));
    }

    private static long LengthOf(string file)
    {
        try
        {
            return new FileInfo(file).Length;
        }
        catch (FileNotFoundException)
        {
            return -1;
        }
    }

    /// <summary>Saves a tensor whose elements are all <paramref name="value"/>, in two pieces.</summary>
    private void Save(byte value, Action? then = null, int room = Length) => _scratch.Save(new LiveTensor(
        new("a", StoredType.U8, [Length]),
        copy =>
        {
            byte[] half = [.. Enumerable.Repeat(value, room / 2)];
            copy(half);
            copy(room % 2 == 0 ? half : [.. half, value]);
            then?.Invoke();
        },
        copy => copy(new byte[Length])));

    private byte Load()
    {
        byte[] values = new byte[Length];
        _scratch.Load(TemporaryCheckpoint.Tensor("a", StoredType.U8, [Length], values));
        return Assert.Single(values.Distinct());
    }
}
