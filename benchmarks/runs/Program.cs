// Compares two versions of the engine on the same simulated runs: the scenarios of tests/Dpwa.Tests/Runs/RunScenario.cs.
//
//   runs record FILE FIRST COUNT [SCENARIO...]    runs COUNT seeds of each scenario, and adds the results that FILE lacks
//   runs compare BEFORE AFTER                     compares two such files, seed by seed
//   runs show SCENARIO SEED [PING]                prints the faults, the logs and the summary of one run; PING is in milliseconds
//   runs paths BANKING77 [ROWS]                   prints what a classifier learns over long and slow paths, with and without a relay
//
// Record one file in a checkout of each version. The comparison exits with 1 if the second has a new failure, or repeats or
// loses more samples. A change that is not meant to alter the behavior must also report that all weights are identical.
using System.Globalization;
using System.Text.Json;
using Dpwa.Tests.Runs;
using Dpwa.Tests.Support;
using Runs;

switch (args)
{
    case ["record", string file, string first, string count, .. string[] scenarios]:
        IEnumerable<int> seeds = Enumerable.Range(Number(first), Number(count));
        Record(file, seeds, scenarios.Length > 0 ? scenarios : [.. RunScenario.All.Keys]);
        return 0;
    case ["compare", string before, string after]:
        return Comparison.Print(Read(before), Read(after)) ? 0 : 1;
    case ["show", string scenario, string seed]:
        Show(scenario, Number(seed), ping: null);
        return 0;
    case ["show", string scenario, string seed, string milliseconds]:
        Show(scenario, Number(seed), ping: Number(milliseconds) / 1000.0);
        return 0;
    case ["paths", string folder, .. string[] rows]:
        PathTable.Print(folder, filter: string.Join(' ', rows));
        return 0;
    default:
        Console.Error.WriteLine(
            "Usage: runs record FILE FIRST COUNT [SCENARIO...] | compare BEFORE AFTER | show SCENARIO SEED [PING] "
                + "| paths BANKING77 [ROWS]");
        return 2;
}

static int Number(string text) => int.Parse(text, CultureInfo.InvariantCulture);

static SeedResult[] Read(string file) => [.. File.ReadLines(file).Select(line => JsonSerializer.Deserialize<SeedResult>(line)!)];

static void Show(string scenario, int seed, double? ping)
{
    using var run = new SimulatedRun(RunScenario.All[scenario], seed, ping);
    run.Run();
    Console.WriteLine($"{run.Method} at {1000 * run.Ping:0} ms: {string.Join("; ", run.History)}");
    foreach (SimulatedWorker worker in run.Workers)
    {
        Console.WriteLine($"\n{worker.Name}, from {worker.StartedAt.TotalSeconds:0.#} s: {worker.StepTimes.Count} steps of {worker.Batch}");
        foreach (LogEntry line in worker.Logs.Lines)
            Console.WriteLine($"  {line}");
    }

    foreach (Save save in run.Saves)
        Console.WriteLine($"\n{save.Summary}\nIn truth, the weights lack {new MissingSamples(run, save).Share:P1} of the samples.");
    foreach (string broken in RunChecker.Check(run))
        Console.WriteLine($"\nBroken: {broken}");
}

static void Record(string file, IEnumerable<int> seeds, string[] scenarios)
{
    HashSet<(string, int)> done = File.Exists(file) ? [.. Read(file).Select(result => (result.Scenario, result.Seed))] : [];
    foreach (int seed in seeds)
    {
        foreach (string scenario in scenarios.Where(scenario => !done.Contains((scenario, seed))))
        {
            var result = SeedResult.Of(scenario, seed);
            File.AppendAllLines(file, [JsonSerializer.Serialize(result)]);
            if (result.Failure is not null)
                Console.WriteLine(result.Failure);
        }
    }
}
