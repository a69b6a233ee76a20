namespace Dpwa.Run.Progress;

/// <summary>
/// Looks up drawn positions in a stream. It reads forward, and keeps the items that the model lacks, in case their owner does not read
/// them. Each enumeration of the stream is one pass.
/// </summary>
/// <param name="open">Returns a shard, given its index and the number of shards.</param>
/// <param name="differs">Called if a pass has another length than the others.</param>
internal sealed class StreamShare<T>(Func<int, int, IEnumerable<T>> open, Action differs) : IDisposable
{
    /// <summary>
    /// The batches that are kept for a worker that has nothing left to read but has not heard yet that the run is complete.
    /// </summary>
    private const int RecentBatches = 8;

    /// <summary>The reader of the last batch's shard.</summary>
    private Reader? _reader;

    /// <summary>The reader that was used before. It stays open, because a worker alternates between its shard and one other.</summary>
    private Reader? _other;
    private readonly Queue<T> _recent = [];

    /// <summary>Returns the items of a batch, or null if its shard has ended before them.</summary>
    /// <param name="batch">The batch.</param>
    /// <param name="length">The length of the shard, if it has ended.</param>
    /// <exception cref="InvalidOperationException">The stream is empty.</exception>
    public List<T>? TryRead(DrawnBatch batch, out long length)
    {
        Reader reader = ReaderOf(batch.Shard, batch.Plan.Shards);
        List<T> items = new(batch.Count);
        foreach ((long first, int count) in batch.Samples)
        {
            for (long position = first; position < first + count; position++)
            {
                if (!reader.TryReach(position, batch.FirstUnread, batch.ShardLength))
                {
                    length = reader.Length;
                    return null;
                }

                items.Add(reader[position]);
            }
        }

        length = batch.ShardLength;
        Pad(items, batch);
        return items;
    }

    public void Dispose()
    {
        _reader?.Dispose();
        _other?.Dispose();
    }

    private Reader ReaderOf(int shard, int shards)
    {
        if (_reader?.Key != (shard, shards))
            (_reader, _other) = (_other, _reader);
        if (_reader is { } known && known.Key == (shard, shards))
            return known;
        _reader?.Dispose();
        _reader = new Reader((shard, shards), open(shard, shards), differs);
        return _reader;
    }

    /// <summary>Fills a short batch with recent items, or with the start of the stream if this worker has read nothing.</summary>
    private void Pad(List<T> items, DrawnBatch batch)
    {
        items.ForEach(_recent.Enqueue);
        while (_recent.Count > RecentBatches * batch.Count)
            _recent.Dequeue();
        if (_recent.Count == 0)
        {
            foreach (T item in open(0, 1).Take(batch.Count))
                _recent.Enqueue(item);
        }

        while (items.Count < batch.Count)
        {
            if (!_recent.TryDequeue(out T? item))
                throw new InvalidOperationException("The stream is empty.");
            items.Add(item);
            _recent.Enqueue(item);
        }
    }

    /// <summary>The passes over one shard, numbered through.</summary>
    private sealed class Reader((int, int) key, IEnumerable<T> shard, Action differs) : IDisposable
    {
        private readonly Dictionary<long, T> _kept = [];
        private IEnumerator<T>? _pass;

        /// <summary>The position of the first item that is kept.</summary>
        private long _first;

        /// <summary>The position at which this pass has begun.</summary>
        private long _start;

        /// <summary>The position of the next item to read.</summary>
        private long _next;

        public (int, int) Key => key;

        /// <summary>The length of the first pass, once it has ended.</summary>
        public long Length { get; private set; } = StreamLengths.Unknown;

        public T this[long position] => _kept[position];

        /// <summary>Reads up to a position. Returns false if it is beyond the end of a shard whose length the plan does not know.</summary>
        public bool TryReach(long position, long firstUnread, long length)
        {
            if (length == StreamLengths.Unknown && Length != StreamLengths.Unknown && position >= Length)
                return false;
            long keeps = Math.Min(position, firstUnread);
            long start = length > 0 ? keeps / length * length : 0;
            if (_pass is null || position < _first || start > _next)
                Open(start, forgets: true);
            for (; _first < Math.Min(keeps, _next); _first++)
                _kept.Remove(_first);
            while (_next <= position)
            {
                if (MoveNext())
                    Keep(_pass!.Current, keeps);
                else if (!TryBeginNextPass(length))
                    return false;
            }

            return true;
        }

        public void Dispose() => _pass?.Dispose();

        /// <summary>An enumerator that has thrown looks as if the stream had ended, so the next read opens another.</summary>
        private bool MoveNext()
        {
            try
            {
                return _pass!.MoveNext();
            }
            catch
            {
                _pass!.Dispose();
                _pass = null;
                throw;
            }
        }

        private void Keep(T item, long keeps)
        {
            if (_next >= keeps)
                _kept[_next] = item;
            else
                _first++;
            _next++;
        }

        private bool TryBeginNextPass(long length)
        {
            if (length == StreamLengths.Unknown)
            {
                Length = _next - _start;
                return false;
            }

            if (_next == _start)
                throw new InvalidOperationException("The stream has no items in this pass. It must be possible to enumerate it again.");
            if (_next - _start != length)
                differs();
            Open(_next, forgets: false);
            return true;
        }

        private void Open(long start, bool forgets)
        {
            _pass?.Dispose();
            _pass = shard.GetEnumerator();
            _start = start;
            _next = start;
            if (!forgets)
                return;
            _kept.Clear();
            _first = start;
        }
    }
}
