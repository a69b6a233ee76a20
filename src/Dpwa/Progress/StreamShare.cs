namespace Dpwa.Progress;

/// <summary>
/// Looks up drawn positions in a stream. It reads forward, and keeps the items that the model lacks, in case their owner does not read
/// them. Each enumeration of the stream is one pass.
/// </summary>
/// <remarks>
/// The <see cref="SampleSelector"/> chooses samples by position, but a stream can only be read from its start.
/// Positions continue through the passes: with 100 items, position 250 is item 50 of the third pass. On its way to a
/// position, a reader passes items that belong to other workers. It keeps them from the batch's first unread position
/// on, because this worker may yet have to take them over. A position before the kept items makes it enumerate the
/// stream again. The class is not thread-safe.
/// </remarks>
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
    private Reader? _previousReader;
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
        _previousReader?.Dispose();
    }

    private Reader ReaderOf(int shard, int shards)
    {
        if (_reader?.Key != (shard, shards))
            (_reader, _previousReader) = (_previousReader, _reader);
        if (_reader is { } known && known.Key == (shard, shards))
            return known;
        _reader?.Dispose();
        _reader = new Reader((shard, shards), open(shard, shards), differs);
        return _reader;
    }

    /// <summary>Fills a short batch with recent items, or with the start of the stream if this worker has read nothing.</summary>
    private void Pad(List<T> items, DrawnBatch batch)
    {
        foreach (T item in items)
            _recent.Enqueue(item);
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

    /// <summary>Reads one shard again and again. The positions of each pass continue those of the last.</summary>
    private sealed class Reader((int Shard, int Shards) key, IEnumerable<T> shard, Action differs) : IDisposable
    {
        private readonly Dictionary<long, T> _kept = [];
        private IEnumerator<T>? _pass;

        /// <summary>The position of the first item that is kept.</summary>
        private long _firstKept;

        /// <summary>The position at which this pass has begun.</summary>
        private long _passStart;

        /// <summary>The position of the next item to read.</summary>
        private long _nextPosition;

        public (int Shard, int Shards) Key => key;

        /// <summary>The length of the first pass, once it has ended.</summary>
        public long Length { get; private set; } = StreamLengths.Unknown;

        public T this[long position] => _kept[position];

        /// <summary>Reads up to a position. Returns false if it is beyond the end of a shard whose length the plan does not know.</summary>
        public bool TryReach(long position, long firstUnread, long length)
        {
            if (length == StreamLengths.Unknown && Length != StreamLengths.Unknown && position >= Length)
                return false;

            // A new enumeration is needed to go back, and also allows whole passes to be skipped without reading them.
            long keepFrom = Math.Min(position, firstUnread);
            long start = length > 0 ? keepFrom / length * length : 0;
            if (_pass is null || position < _firstKept || start > _nextPosition)
                BeginPass(start, discardsKept: true);

            while (_firstKept < Math.Min(keepFrom, _nextPosition))
            {
                _kept.Remove(_firstKept);
                _firstKept++;
            }

            while (_nextPosition <= position)
            {
                if (MoveNext())
                    Keep(_pass!.Current, keepFrom);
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

        private void Keep(T item, long keepFrom)
        {
            if (_nextPosition >= keepFrom)
                _kept[_nextPosition] = item;
            else
                _firstKept++;
            _nextPosition++;
        }

        private bool TryBeginNextPass(long length)
        {
            if (length == StreamLengths.Unknown)
            {
                Length = _nextPosition - _passStart;
                return false;
            }

            if (_nextPosition == _passStart)
                throw new InvalidOperationException("The stream has no items in this pass. It must be possible to enumerate it again.");
            if (_nextPosition - _passStart != length)
                differs();
            BeginPass(_nextPosition, discardsKept: false);
            return true;
        }

        private void BeginPass(long start, bool discardsKept)
        {
            _pass?.Dispose();
            _pass = shard.GetEnumerator();
            _passStart = start;
            _nextPosition = start;
            if (!discardsKept)
                return;
            _kept.Clear();
            _firstKept = start;
        }
    }
}
