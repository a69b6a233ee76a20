using Dpwa.Simulation.Machines;

namespace Dpwa.Tests.Faults;

/// <summary>
/// The faults of a random cluster: connections that break, change a bit or fall silent at any byte; workers that hang, die and come back;
/// models that jump far away or get a NaN; programs that load weights. Most begin within seven seconds.
/// </summary>
internal sealed class FaultSchedule(ClusterPlan plan, VirtualCluster cluster, Trainers trainers)
{
    /// <summary>The worker that hangs until <see cref="End"/>, or −1.</summary>
    public int Hanging { get; private set; } = -1;

    public void Begin()
    {
        // The streams of sparse gossip carry far fewer bytes than swaps.
        int bytes = (int)((plan.Options.Method is "sparse" ? 4 : 20) * (plan.Layout.PayloadLength + 300));
        cluster.Faults = random => plan.Connection with
        {
            CutAt = random.Next(4) == 0 ? random.Next(bytes) + 1 : long.MaxValue,
            DamagedAt = random.Next(6) == 0 ? random.Next(bytes) : long.MaxValue,
            SilentFrom = random.Next(8) == 0 ? random.Next(bytes) : long.MaxValue,
        };
        if (plan.OneIn(3))
        {
            Hanging = plan.Random.Next(plan.Workers);
            cluster.After(TimeSpan.FromSeconds(4), () => cluster.Freeze(Hanging, true));
        }

        Sometimes(oneIn: 3, atMost: 4, Kill);
        Sometimes(oneIn: 3, atMost: 2, Jump);
        Sometimes(oneIn: 4, atMost: 2, Load);
        if (plan.HasOneWayMethod)
            Sometimes(oneIn: 3, atMost: 2, trainers.Spoil);

        // A worker that stays far away for good, as with a second term in its loss, is healthy: its distance is the new normal.
        if (plan.Workers <= 3 && plan.OneIn(3))
            cluster.After(plan.Seconds(4, 7), () => trainers.Models[0].OutlierScale = 2.5);
    }

    public void End()
    {
        cluster.Faults = _ => plan.Connection;
        if (Hanging >= 0)
            cluster.Freeze(Hanging, false);
    }

    /// <summary>Sometimes lets a model jump just before the final merge. Returns for how long the training goes on.</summary>
    public TimeSpan BeforeMerge()
    {
        if (!plan.HasFaults || !plan.OneIn(2))
            return TimeSpan.Zero;
        trainers.Models[plan.Random.Next(plan.Workers)].OutlierScale = DrawOutlierScale();
        return plan.Pick(TimeSpan.Zero, plan.Seconds(0, 0.5));
    }

    private void Sometimes(int oneIn, int atMost, Action<int> fault)
    {
        for (int left = plan.OneIn(oneIn) ? plan.Random.Next(atMost) + 1 : 0; left > 0; left--)
            cluster.After(plan.Seconds(0, 7), () => fault(plan.Random.Next(plan.Workers)));
    }

    /// <summary>Ends a process, and soon starts it again with a fresh clock: with its model, the initial one or that of a peer.</summary>
    private void Kill(int worker)
    {
        if (worker == Hanging || cluster[worker].Host.IsDown)
            return;
        cluster.Kill(worker, silently: plan.OneIn(2));
        cluster.After(plan.Seconds(0.05, 1), () =>
        {
            cluster.Restart(worker);
            if (plan.OneIn(2) || !trainers.Models[worker].IsFinite)
                trainers.Models[worker].Initialize();
            if (plan.OneIn(2))
                trainers.Join(worker);
            else
                trainers.Begin(worker);
        });
    }

    /// <summary>Lets a model jump far away, once or in each step for a while.</summary>
    private void Jump(int worker)
    {
        (RandomModel model, double scale) = (trainers.Models[worker], DrawOutlierScale());
        if (plan.OneIn(2))
        {
            trainers.AfterNextStep(worker, () => model.Set(scale));
            return;
        }

        model.OutlierScale = scale;
        cluster.After(plan.Seconds(0.2, 2), () => model.OutlierScale = null);
    }

    /// <summary>Lets one worker load a checkpoint, or all of them a few steps apart. It may be the model that they have.</summary>
    private void Load(int worker)
    {
        double? scale = plan.OneIn(4) ? null : 0.6;
        foreach (int loading in plan.OneIn(2) ? [worker] : Enumerable.Range(0, plan.Workers))
            cluster.After(plan.Seconds(0, 0.5), () => trainers.Load(loading, scale));
    }

    /// <summary>Returns how an outlier compares to a healthy model: larger, many times larger, as large, or much smaller.</summary>
    private double DrawOutlierScale() => plan.Pick(2.5, 2.5, 30, 30, -1, 0.1);
}
