namespace Dpwa.Cli.Run.Machine;

/// <summary>A set of CPUs, by their numbers.</summary>
internal sealed class CpuSet(IEnumerable<int> cpus)
{
    /// <summary>The CPUs, in ascending order.</summary>
    public IReadOnlyList<int> Cpus { get; } = [.. cpus.Distinct().Order()];

    public int Count => Cpus.Count;

    /// <summary>
    /// Divides the CPUs among <paramref name="workers"/> workers. Each worker gets neighboring CPUs, and the first ones
    /// may get one more. If there are more workers than CPUs, they get one CPU each in turn. If that would make some
    /// workers slower than others, each worker gets all CPUs.
    /// </summary>
    public IReadOnlyList<CpuSet> ShareOut(int workers)
    {
        return [.. Enumerable.Range(0, workers).Select(Share)];

        CpuSet Share(int index)
        {
            if (workers >= Count) return workers % Count == 0 ? new([Cpus[index % Count]]) : this;
            int each = Count / workers;
            int left = Count % workers;
            int first = index * each + Math.Min(index, left);
            int count = index < left ? each + 1 : each;
            return new(Cpus.Skip(first).Take(count));
        }
    }

    /// <summary>Parses the format of <see cref="ToString"/>.</summary>
    public static CpuSet Parse(string text) => new(text.Split(',').SelectMany(part =>
    {
        int[] ends = part.Split('-').Select(end => int.Parse(end)).ToArray();
        return Enumerable.Range(ends[0], ends[^1] - ends[0] + 1);
    }));

    /// <summary>Returns the list in the format of taskset and <c>/proc</c>: <c>0-3,8</c>.</summary>
    public override string ToString()
    {
        var parts = new List<string>();
        int first = 0;
        while (first < Count)
        {
            int last = first;
            while (last + 1 < Count && Cpus[last + 1] == Cpus[last] + 1) last++;
            parts.Add(last > first ? $"{Cpus[first]}-{Cpus[last]}" : $"{Cpus[first]}");
            first = last + 1;
        }

        return string.Join(',', parts);
    }
}
