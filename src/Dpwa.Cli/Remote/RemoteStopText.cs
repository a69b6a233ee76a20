using Dpwa.Cli.Output;
using Dpwa.Configuration;
using Dpwa.Ranks;

namespace Dpwa.Cli.Remote;

/// <summary>Prints the course of <c>dpwa stop --all</c>: a heading, a row for each machine as it goes, and the result.</summary>
internal sealed class RemoteStopText(RemoteRun run, IReadOnlyList<RosterEntry> machines)
{
    private readonly Ansi _out = Ansi.OnOutput;

    /// <summary>This is also read at the start, because the addresses may be gone at the end.</summary>
    private readonly bool _relayHadModel = run.Answers.Any(answer => answer.HasModel);

    public void PrintStart()
    {
        Console.Out.WriteLine($"Stopping {Screen.Plural(machines.Count, "machine")} of {run.Name}. Workers get time to shut down.");
        Console.Out.WriteLine();
    }

    public void Print(MachineStop result)
    {
        string host = result.Entry.Machine.Host.PadRight(machines.Max(entry => entry.Machine.Host.Length));
        string workers = WorkersOf(result.Entry).PadRight(machines.Max(entry => WorkersOf(entry).Length));
        string time = Words.Duration(result.Time);
        string outcome = result.HasStopped
            ? $"{_out.Colour("stopped", Ansi.Green)} {_out.Colour($"after {time}", Ansi.Dim)}"
            : $"{_out.Colour("not responding", Ansi.Red)} {_out.Colour($"for {time}", Ansi.Dim)}";
        Console.Out.WriteLine($"  {host}  {workers}  {outcome}");
    }

    public void PrintEnd(IReadOnlyList<MachineStop> results)
    {
        Console.Out.WriteLine();
        string[] silent = [.. results.Where(result => !result.HasStopped).Select(result => result.Entry.Machine.Host)];
        if (silent.Length > 0)
        {
            Screen.PrintErrors($"{Screen.Names(silent)} did not respond, and may still be training. "
                + "A machine that is only cut off stops when it returns.");
        }

        Console.Out.WriteLine($"Stopped {results.Count - silent.Length} of {Screen.Plural(results.Count, "machine")}.");
        if (_relayHadModel || run.Answers.Any(answer => answer.HasModel))
        {
            Console.Out.WriteLine("To continue the run, start the same 'dpwa run' commands again.");
            Console.Out.WriteLine("'dpwa runs' shows the progress of the relay's model.");
        }
        else
        {
            Console.Out.WriteLine("No relay has its model, so your program must resume from a checkpoint to continue the run.");
        }
    }

    private static string WorkersOf(RosterEntry entry) => entry.Ranks is [] ? "no rank" : Screen.Names([.. entry.Workers]);
}
