using Dpwa.Execution;
using Dpwa.Hosting;

namespace Dpwa.Simulation.Machines;

/// <summary>Implements <see cref="IWaiter"/> in virtual time.</summary>
internal sealed class VirtualWaiter(VirtualHost host) : IWaiter
{
    private readonly InlineSignal _change = new();

    public TimeProvider Time => host;

    private EventQueue Events => host.Cluster.Events;

    public void Changed() => _change.Resume();

    /// <summary>Runs the simulation while it waits, so that the other workers make progress.</summary>
    /// <exception cref="SimulationException">The condition can never hold, because nothing is left to happen.</exception>
    public ValueTask<bool> Block(Func<bool> holds, TimeSpan limit)
    {
        TimeSpan end = WakeAfter(holds, limit);
        while (!holds() && Events.Now < end)
        {
            if (!Events.RunNext())
                throw new SimulationException($"The simulation is deadlocked: {host.Description} is waiting, but no events are left.");
        }

        return new(holds());
    }

    public async ValueTask<bool> WaitAsync(Func<bool> holds, TimeSpan limit)
    {
        TimeSpan end = WakeAfter(holds, limit);
        while (!holds())
        {
            if (Events.Now >= end)
                return false;
            await _change.WaitAsync().ConfigureAwait(false);
        }

        return true;
    }

    private TimeSpan WakeAfter(Func<bool> holds, TimeSpan limit)
    {
        if (limit == Timeout.InfiniteTimeSpan || holds())
            return TimeSpan.MaxValue;
        Events.At(Events.Now + limit, EventPhase.Network, Changed);
        return Events.Now + limit;
    }
}
