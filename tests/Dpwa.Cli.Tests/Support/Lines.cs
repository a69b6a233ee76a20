namespace Dpwa.Cli.Tests.Support;

/// <summary>A growing list of lines or events, and a way to wait for one of them.</summary>
internal sealed class Lines<T>
{
    private readonly Lock _gate = new();
    private readonly List<T> _all = [];
    private readonly List<(Func<T, bool> Wanted, TaskCompletionSource<int> Found)> _waiting = [];

    public IReadOnlyList<T> All
    {
        get
        {
            lock (_gate) return [.. _all];
        }
    }

    public void Add(T line)
    {
        lock (_gate)
        {
            _all.Add(line);
            foreach ((Func<T, bool>? wanted, TaskCompletionSource<int>? found) in _waiting)
                if (wanted(line)) found.TrySetResult(_all.Count - 1);
            _waiting.RemoveAll(waiting => waiting.Found.Task.IsCompleted);
        }
    }

    /// <summary>Returns the first item that matches, and waits for it if necessary.</summary>
    public async Task<T> FirstAsync(Func<T, bool> wanted)
    {
        int at = await IndexAsync(wanted);
        return All[at];
    }

    /// <summary>
    /// Returns the index of the first item that matches, at <paramref name="from"/> or later. Waits for it if
    /// necessary.
    /// </summary>
    public Task<int> IndexAsync(Func<T, bool> wanted, int from = 0)
    {
        var found = new TaskCompletionSource<int>(TaskCreationOptions.RunContinuationsAsynchronously);
        lock (_gate)
        {
            for (int i = from; i < _all.Count; i++)
                if (wanted(_all[i])) return Task.FromResult(i);
            _waiting.Add((line => _all.Count > from && wanted(line), found));
        }

        return found.Task.WaitAsync(TestContext.Current.CancellationToken);
    }
}
