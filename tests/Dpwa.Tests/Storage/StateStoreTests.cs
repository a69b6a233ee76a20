using Dpwa.Storage;
using Dpwa.Tests.Shared;

namespace Dpwa.Tests.Storage;

public sealed class StateStoreTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    private StateStore Store => new(_folder["state"]);

    public void Dispose() => _folder.Dispose();

    [Fact]
    public void Readers_see_only_whole_values_of_concurrent_writers()
    {
        Assert.SkipWhen(OperatingSystem.IsWindows(), "Windows may refuse to open a file while it is replaced.");
        string?[] values = [.. "abcd".Select(letter => new string(letter, 20_000))];
        Store.Write("entry", values[0]!);

        Parallel.For(0, 400, i =>
        {
            Assert.True(Store.TryWrite("entry", values[i % values.Length]!));
            Assert.Contains(Store.Read("entry"), values);
        });
    }

    [Fact]
    public void The_draft_of_a_killed_writer_is_ignored()
    {
        Store.Write("entry", "old");
        File.WriteAllText(Store.PathOf($"entry.{Path.GetRandomFileName()}{DurableFile.Unfinished}"), "ne");

        Assert.Equal("old", Store.Read(Assert.Single(Store.Entries)));
        Store.Write("entry", "new");
        Assert.Equal("new", Store.Read("entry"));
    }

    [Fact]
    public void A_lock_has_one_holder_at_a_time()
    {
        using (Store.TryLock())
            Assert.Null(Store.TryLock());
        using IDisposable? again = Store.TryLock();
        Assert.NotNull(again);
    }

    [Fact]
    public void An_unwritable_folder_fails_only_required_writes()
    {
        _folder.Write("state", "a file");

        Assert.False(Store.TryWrite("entry", ""));
        Assert.Null(Store.Read("entry"));
        Assert.Empty(Store.Entries);
        Assert.Contains(Store.Folder, Assert.Throws<IOException>(() => Store.Write("entry", "")).Message, StringComparison.Ordinal);
    }
}
