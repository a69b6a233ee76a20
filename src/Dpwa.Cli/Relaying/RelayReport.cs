using Dpwa.Cli.Output;
using Dpwa.Ranks;
using Dpwa.Relays;
using Dpwa.Relays.Service;

namespace Dpwa.Cli.Relaying;

/// <summary>Logs which workers connect to a relay and disconnect, and which runs end.</summary>
internal sealed class RelayReport(RelayHost host, RelayLog log)
{
    private Dictionary<HostedRun, Reported> _reported = [];

    /// <summary>Logs the changes since the last call.</summary>
    public void Update()
    {
        _reported = host.Runs.ToDictionary(run => run, run => _reported.GetValueOrDefault(run) ?? new Reported());
        foreach ((HostedRun run, Reported reported) in _reported)
        {
            ReportWorkers(run, reported.Addresses);
            ReportEnd(run, reported);
        }
    }

    private void ReportWorkers(HostedRun run, Dictionary<string, string> reported)
    {
        Relay relay = run.Relay;
        Dictionary<string, string> connected = relay.CircuitBroker.Connected;
        foreach (string name in reported.Keys.Except(connected.Keys).ToList())
        {
            reported.Remove(name);
            log.Say($"{name} disconnected {Totals()}.", run.Name);
        }

        // A new address may be another machine that has taken the worker's place since the last call.
        foreach ((string name, string address) in connected.Except(reported).ToList())
        {
            reported[name] = address;
            log.Say($"{name} connected from {address} {Totals()}.", run.Name);
        }

        string Totals() =>
            $"({reported.Count} of {relay.Endpoint.Peers.WorkerCount} workers, {Numbers.Bytes(relay.BytesForwarded)} forwarded)";
    }

    private void ReportEnd(HostedRun run, Reported reported)
    {
        if (reported.HasEnded || run.Relay.Admission.End is not { } end) return;
        reported.HasEnded = true;
        string outcome = end.Action == RankAction.Stop ? "was stopped" : "is complete";
        log.Say($"The run {outcome}. Machines that join from now on exit without training.", run.Name);
    }

    /// <summary>The logged state of a run.</summary>
    private sealed class Reported
    {
        /// <summary>The address of each connected worker.</summary>
        public Dictionary<string, string> Addresses { get; } = [];

        public bool HasEnded { get; set; }
    }
}
