using System.ComponentModel;
using System.Diagnostics;
using Dpwa.Storage;

namespace Dpwa.Cli.Run.Processes;

/// <param name="StartTicks">The start time, in clock ticks since the last boot.</param>
internal readonly record struct ProcessEntry(int Id, int Parent, int Session, bool IsAlive, long StartTicks);

/// <summary>Reads Linux's <c>/proc</c>. On other systems the table is empty.</summary>
/// <remarks>
/// The launcher needs the session and the environment of other processes to find those that belong to a run. Each query
/// reads the files again. A process may end at any moment, so a file that cannot be read counts as empty.
/// </remarks>
internal static class ProcessTable
{
    /// <summary>The id of the last boot, which makes a start time unique across reboots.</summary>
    public static string Boot { get; } = Read("/proc/sys/kernel/random/boot_id").Trim();

    public static bool IsSupported { get; } = OperatingSystem.IsLinux() && File.Exists("/proc/self/stat");

    /// <summary>Returns all running processes, without zombies.</summary>
    public static IEnumerable<ProcessEntry> Alive()
    {
        if (!IsSupported) return [];
        IEnumerable<string?> names = Directory.EnumerateDirectories("/proc").Select(Path.GetFileName);
        IEnumerable<int> ids = names.Where(name => char.IsAsciiDigit(name![0]))
            .Select(name => int.Parse(name!));
        return ids.Select(Find).OfType<ProcessEntry>().Where(entry => entry.IsAlive);
    }

    /// <summary>Returns the processes that have this <c>NAME=value</c> in their environment.</summary>
    public static IEnumerable<int> AliveWithVariable(string variable) =>
        Alive().Select(entry => entry.Id).Where(id => Variables(id).Contains(variable, StringComparer.Ordinal));

    /// <summary>Returns the values that an environment variable has in the running processes.</summary>
    public static IEnumerable<string> ValuesOf(string variable) =>
        from entry in Alive()
        from pair in Variables(entry.Id)
        where pair.StartsWith($"{variable}=", StringComparison.Ordinal)
        select pair[(variable.Length + 1)..];

    public static ProcessEntry? Find(int id)
    {
        // These are fields 3, 4, 6 and 22 in proc(5). StatFields omits the first two.
        const int stateField = 0;
        const int parentField = 1;
        const int sessionField = 3;
        const int startTimeField = 19;

        string[] fields = StatFields(id);
        if (fields.Length == 0) return null;

        bool isZombieOrDead = fields[stateField] is "Z" or "X";
        return new ProcessEntry(
            id,
            Parent: int.Parse(fields[parentField]),
            Session: int.Parse(fields[sessionField]),
            IsAlive: !isZombieOrDead,
            StartTicks: long.Parse(fields[startTimeField]));
    }

    /// <summary>Returns the fields of a process's <c>stat</c> from the third on; none if it has ended.</summary>
    public static string[] StatFields(int id)
    {
        // The format is "pid (name) state ppid pgrp session …". The name may contain spaces and parentheses, so count the fields from its
        // last parenthesis.
        string stat = IsSupported ? Read($"/proc/{id}/stat") : "";
        return stat.Length == 0 ? [] : stat[(stat.LastIndexOf(')') + 2)..].Split(' ');
    }

    public static bool IsShell(int id)
    {
        string? program = null;
        BestEffort.Run(() => program = new FileInfo($"/proc/{id}/exe").LinkTarget);
        return Path.GetFileName(program) is "sh" or "bash" or "dash" or "zsh" or "ksh" or "fish" or "busybox";
    }

    /// <summary>Returns the environment of a process as <c>NAME=value</c> pairs; none if it has ended or belongs to another user.</summary>
    public static string[] Variables(int id) => Read($"/proc/{id}/environ").Split('\0');

    // Returns an empty text if the process has ended or belongs to another user.
    private static string Read(string path)
    {
        string text = "";
        BestEffort.Run(() => text = File.ReadAllText(path));
        return text;
    }
}

/// <summary>A process id with the start time of the process. Systems reuse ids, but never this pair.</summary>
internal sealed record ProcessIdentity(int Id, string Started)
{
    public bool IsAlive => Of(Id) == this;

    public static ProcessIdentity Own() => Of(Environment.ProcessId)!;

    /// <summary>Returns the identity of the running process with this id; null if there is none.</summary>
    public static ProcessIdentity? Of(int id)
    {
        if (ProcessTable.IsSupported)
            return ProcessTable.Find(id) is { IsAlive: true } entry ? new(id, $"{ProcessTable.Boot}/{entry.StartTicks}") : null;
        try
        {
            using var process = Process.GetProcessById(id);
            return process.HasExited ? null : new(id, $"{process.StartTime.ToUniversalTime():O}");
        }
        catch (Exception e) when (e is ArgumentException or InvalidOperationException or Win32Exception)
        {
            return null;
        }
    }

    /// <summary>Kills the process and its descendants, and waits until it has ended.</summary>
    public void Kill(TimeSpan timeout)
    {
        try
        {
            using var process = Process.GetProcessById(Id);
            if (IsAlive) process.Kill(entireProcessTree: true);
            process.WaitForExit(timeout);
        }
        catch (Exception e) when (e is ArgumentException or InvalidOperationException or Win32Exception or AggregateException)
        {
            // The process has already ended.
        }
    }
}
