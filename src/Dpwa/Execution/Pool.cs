namespace Dpwa.Execution;

/// <summary>A thread-safe object pool that all workers in the process share.</summary>
internal sealed class Pool<T>(Func<T> create)
    where T : class
{
    private readonly Lock _gate = new();
    private readonly Stack<T> _free = [];

    public T Rent()
    {
        lock (_gate)
            return _free.TryPop(out T? item) ? item : create();
    }

    public void Return(T item)
    {
        lock (_gate)
            _free.Push(item);
    }
}
