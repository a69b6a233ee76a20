using Dpwa.Ranks;

namespace Dpwa.Cli.Remote;

/// <summary>The result of an order to stop a machine.</summary>
/// <param name="Entry">The machine, as it was listed when the command began.</param>
/// <param name="HasStopped">true if its workers are gone; false if it does not respond.</param>
/// <param name="Time">The time that it took to stop, or else the time since it was last heard.</param>
internal sealed record MachineStop(RosterEntry Entry, bool HasStopped, TimeSpan Time);

/// <summary>Stops the machines of a run for <c>dpwa stop --all</c>, and waits until each has exited or has fallen silent.</summary>
/// <remarks>
/// The order names the machines that were listed at the start. Each request repeats it, because a relay that restarts forgets it.
/// </remarks>
internal sealed class RemoteStop
{
    /// <summary>The silence after which a machine is given up. It covers the restart of a relay.</summary>
    public static readonly TimeSpan MaxSilence = TimeSpan.FromSeconds(15);

    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(200);

    private readonly RemoteRun _run;
    private readonly TimeProvider _time;
    private readonly long _start;

    /// <summary>The time at which each machine was last heard, counted from the start.</summary>
    private readonly Dictionary<MachineId, TimeSpan> _heardAt;

    /// <param name="run">A run whose machines have just been listed.</param>
    public RemoteStop(RemoteRun run)
    {
        _run = run;
        _time = run.Options.TimeProvider;
        _start = _time.GetTimestamp();
        Machines = [.. run.Machines.Where(entry => entry.State != MachineState.Exited)];
        _heardAt = Machines.ToDictionary(entry => entry.Machine, entry => -entry.Silence);
    }

    /// <summary>The machines to stop.</summary>
    public IReadOnlyList<RosterEntry> Machines { get; }

    private TimeSpan Now => _time.GetElapsedTime(_start);

    /// <param name="by">The user, for the logs of the machines.</param>
    /// <param name="report">Receives each result as soon as it is known.</param>
    public async Task RunAsync(string by, Action<MachineStop> report, CancellationToken ct)
    {
        // Without a relay, the order reaches the machines through a worker. So the machine of that worker must go last.
        HashSet<ulong?> owners = [.. _run.Answers.Select(answer => answer.Owner)];
        ILookup<bool, RosterEntry> isLast = Machines.ToLookup(entry => owners.Contains(entry.Machine.Launch));
        await StopAsync([.. isLast[false]], by, report, ct);
        await StopAsync([.. isLast[true]], by, report, ct);
    }

    private async Task StopAsync(List<RosterEntry> remaining, string by, Action<MachineStop> report, CancellationToken ct)
    {
        var order = new RosterRequest([.. remaining.Select(entry => entry.Machine.Launch)], by);
        while (remaining.Count > 0)
        {
            await _run.UpdateAsync(order, ct);
            foreach (MachineStop result in remaining.Select(ResultOf).OfType<MachineStop>().ToList())
            {
                remaining.Remove(result.Entry);
                report(result);
            }

            if (remaining.Count > 0) await Task.Delay(Pause, _time, ct);
        }
    }

    /// <summary>Returns null while the machine is still being waited for.</summary>
    private MachineStop? ResultOf(RosterEntry entry)
    {
        MachineId machine = entry.Machine;
        RosterEntry? latest = _run.Answers.Any() ? _run.Machines.FirstOrDefault(listed => listed.Machine == machine) : null;
        if (latest is { State: MachineState.Exited } || _run.Sources.Any(source => source.HasGoneWith(machine)))
            return new MachineStop(entry, HasStopped: true, Now);

        if (latest is not null) _heardAt[machine] = Now - latest.Silence;
        TimeSpan silence = Now - _heardAt[machine];
        return silence >= MaxSilence ? new MachineStop(entry, HasStopped: false, silence) : null;
    }
}
