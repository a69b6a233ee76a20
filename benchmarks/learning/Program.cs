// Measures how well a model learns with several workers: with gossip averaging, and with an all-reduce after each step.
//
//   dotnet run -c Release --project benchmarks/learning -- [TABLES] [OPTIONS]
//
//   workers links                                 runs what these tables lack in results.csv, then prints them
//   (no table)                                    the same for all tables
//   --seeds 1                                     runs each training once
//   --check                                       runs a short training as in CI; exits with 1 if it learns too slowly
//
// All times are virtual, so a busy machine changes nothing. After a change to the averaging, delete the lines of
// ad-psgd from results.csv. ../learning.py draws the pictures.
using System.CommandLine;
using Dpwa.Benchmarks.Learning;
using static TorchSharp.torch;

string[] names = [.. Table.All.Select(table => table.Name).Distinct(), PolicyTable.Name];
Argument<string[]> chosen = new("tables") { Description = $"The tables: {string.Join(", ", names)}", DefaultValueFactory = _ => names };
chosen.AcceptOnlyFromAmong(names);
Option<string> directory = new("--directory")
{
    Description = "The directory with the data sets: mnist, cifar10-ci and tinyshakespeare",
    DefaultValueFactory = _ => "../shared/data",
};
Option<int> seeds = new("--seeds") { Description = "How often each training runs", DefaultValueFactory = _ => 3 };
Option<int> parallel = new("--parallel")
{
    Description = "How many trainings run at a time, each on one core",
    DefaultValueFactory = _ => 1,
};
Option<string> file = new("--results")
{
    Description = "The file of the results",
    DefaultValueFactory = _ => "benchmarks/learning/results.csv",
};
Option<bool> check = new("--check") { Description = "Run a short training, and fail if gossip averaging needs more steps than it should" };

set_num_threads(1);
var root = new RootCommand("Measures how well a model learns with several workers.") { chosen, directory, seeds, parallel, file, check };
root.SetAction(parsed =>
{
    if (parsed.GetValue(check))
        return Check.Run();

    var results = new Results(parsed.GetValue(file)!);
    Table[] tables = [.. Table.All.Where(table => parsed.GetValue(chosen)!.Contains(table.Name, StringComparer.Ordinal))];
    bool hasPolicies = parsed.GetValue(chosen)!.Contains(PolicyTable.Name, StringComparer.Ordinal);
    Trial[] missing =
    [
        .. Enumerable
            .Range(1, parsed.GetValue(seeds))
            .SelectMany(seed => tables.SelectMany(table => table.Trials(seed)).Concat(hasPolicies ? PolicyTable.Trials(seed) : []))
            .Distinct()
            .Where(trial => results.Find(trial) is null),
    ];
    foreach (IGrouping<string, Trial> trials in missing.GroupBy(trial => trial.Problem))
    {
        var problem = Problem.Load(trials.Key, parsed.GetValue(directory)!);
        Parallel.ForEach(trials, new ParallelOptions { MaxDegreeOfParallelism = parsed.GetValue(parallel) }, trial =>
        {
            Outcome? undelayed = trial.Method == Trial.AllReduce ? results.Find(trial.Undelayed) : null;
            results.Add(trial, undelayed is null ? trial.Run(problem) : trial.Delay(undelayed, problem));
        });
    }

    foreach (Table table in tables)
        Console.WriteLine(table.Format(results, parsed.GetValue(seeds)));
    if (hasPolicies)
        Console.WriteLine(PolicyTable.Format(results, parsed.GetValue(seeds)));
    return 0;
});
return root.Parse(args).Invoke();
