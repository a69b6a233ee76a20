using Dpwa.Configuration;
using Dpwa.Ranks;
using Dpwa.Relays.Store;
using Dpwa.Transport.Wire;

namespace Dpwa.Relays.Service;

/// <summary>Lists the runs of a relay that have files or machines. It opens no run, and loads no weights.</summary>
internal static class RelayCatalog
{
    /// <summary>The size limit of the list, which is enough for tens of thousands of runs.</summary>
    public const int MaxBytes = 4 << 20;

    /// <summary>Empty entries are so small that the size alone would allow a table that takes gigabytes.</summary>
    private const int MaxRuns = 50_000;

    public static Schema.RunList List(RelayHost host)
    {
        var active = host.Runs.Where(run => run.HasMachines || run.IsBusy).ToDictionary(run => run.Name);
        var list = new Schema.RunList { KeepsModels = host.LoadModel is not null };
        foreach (string name in active.Keys.Union(host.Folder?.Runs ?? []).Order(StringComparer.Ordinal))
        {
            var listing = new Schema.RunListing { Name = name };
            if (host.Folder is { } folder)
                DescribeFiles(listing, folder, host.Endpoint.Time.GetUtcNow());
            if (active.TryGetValue(name, out HostedRun? run))
                DescribeMachines(listing, run);

            // The header of a model may be readable although the relay has failed to load it, for example for lack of memory.
            if (host.Runs.Any(open => open.Name == name && open.IsUnreadable))
                listing.State = Schema.RunState.Unreadable;
            list.Runs.Add(listing);
        }

        return list;
    }

    /// <summary>Checks a list that has come from a relay.</summary>
    public static Schema.RunList Checked(Schema.RunList list)
    {
        Untrusted.Require(list.Runs.Count <= MaxRuns);
        foreach (Schema.RunListing run in list.Runs)
        {
            Untrusted.Require(TextRules.Run(run.Name) is null);
            Untrusted.Amount(run.Progress);
        }

        return list;
    }

    private static void DescribeFiles(Schema.RunListing listing, RelayFolder folder, DateTimeOffset now)
    {
        KeptFile file = folder.ModelOf(listing.Name);
        listing.Bytes = folder.SizeOf(listing.Name);
        if (file.Exists)
        {
            KeptRun? model = file.TryDescribe();
            DateTimeOffset time = model?.WeightsTime ?? file.SavedAt;
            listing.AgeSeconds = Math.Max(0, (long)(now - time).TotalSeconds);
            DescribeModel(listing, model);
        }

        if (file.IsLost)
            listing.State = Schema.RunState.Unreadable;
        Schema.RunEnd? end = EndFile.TryRead(folder.EndOf(listing.Name));
        if (end is null || listing.State == Schema.RunState.Unreadable)
            return;
        if (end.HasCompletedBy)
            listing.State = Schema.RunState.Complete;
        if (end.HasStoppedBy)
            listing.State = Schema.RunState.Stopped;
    }

    private static void DescribeModel(Schema.RunListing listing, KeptRun? model)
    {
        if (model is null)
        {
            listing.State = Schema.RunState.Unreadable;
            return;
        }

        if (model.Manifest.IsWeightsOnly)
        {
            listing.State = Schema.RunState.OnlyWeights;
            return;
        }

        listing.Steps = model.Ledger.ContainedSteps;
        if (model.Step is { } step)
            listing.ProgramStep = step.Number;
        if (model.Progress is { } progress)
            listing.Progress = model.Ledger.IsFull ? 1 : progress;
    }

    private static void DescribeMachines(Schema.RunListing listing, HostedRun run)
    {
        listing.Workers = run.Relay.CircuitBroker.Connected.Count;
        if (run.Relay.Admission.End is { } end)
            listing.State = end.Action == RankAction.Complete ? Schema.RunState.Complete : Schema.RunState.Stopped;
        else if (run.HasMachines)
            listing.State = Schema.RunState.Training;
    }
}
