// Measures how well a model learns with several workers: with gossip averaging, with an all-reduce, and with rivals for slow links.
//
//   dotnet run -c Release --project benchmarks/learning -- [TABLES] [OPTIONS]
//
//   workers labels                                runs what these tables lack in the results, then prints them
//   (no table)                                    the same for all tables
//   transformer --workers 4 --links 8 32          only these cells of the main table
//   transformer --methods auto --again            trains Dpwa again, even if its results are known
//   before-after --rows label --methods gosgd     only these rows, with another method than the default
//   --seeds 1                                     runs each training once
//   --check                                       runs a short training as in CI; exits with 1 if it learns too slowly
//
// All times are virtual, so a busy machine changes nothing. After a change to the averaging, delete the lines of
// auto and ad-psgd from results.csv and transformer.csv. Several processes may share these files. ../learning.py draws the pictures.
using System.CommandLine;
using Dpwa.Benchmarks.Learning;
using Dpwa.Benchmarks.Learning.Transformer;
using static TorchSharp.torch;

string[] names =
[
    LinkTable.Name, SizeTable.Name, EndTable.Name, BeforeAfterTable.Name, IslandTable.Name,
    .. Table.All.Select(table => table.Name).Distinct(), PolicyTable.Name,
];
Argument<string[]> chosen = new("tables") { Description = $"The tables: {string.Join(", ", names)}", DefaultValueFactory = _ => names };
chosen.AcceptOnlyFromAmong(names);
Option<string> directory = new("--directory")
{
    Description = "The directory with the data sets: mnist, cifar10-ci and tinyshakespeare (see benchmarks/README.md)",
    DefaultValueFactory = _ => "data",
};
Option<int> seeds = new("--seeds") { Description = "How often each training runs", DefaultValueFactory = _ => 3 };
Option<int> parallel = new("--parallel")
{
    Description = "How many trainings run at a time, each on one core; not for transformer, sizes, before-after and islands",
    DefaultValueFactory = _ => 1,
};
Option<string> folder = new("--results")
{
    Description = "The directory of the results: results.csv and transformer.csv",
    DefaultValueFactory = _ => "benchmarks/learning",
};
Option<int[]> workers = new("--workers")
{
    Description = "Table transformer: only these numbers of workers",
    DefaultValueFactory = _ => [1, 2, 4, 8, 16],
    AllowMultipleArgumentsPerToken = true,
};
Option<int[]> links = new("--links")
{
    Description = "Table transformer: only the links that the model crosses in so many steps",
    DefaultValueFactory = _ => [8, 32, 128, 512, 2048],
    AllowMultipleArgumentsPerToken = true,
};
Option<string[]> methods = new("--methods")
{
    Description = "Tables transformer, sizes and before-after: only these methods",
    DefaultValueFactory = _ => LinkTable.Methods,
    AllowMultipleArgumentsPerToken = true,
};
methods.AcceptOnlyFromAmong([.. LinkTable.Methods.Union(DpwaMethods.Names)]);
Option<string[]> rows = new("--rows")
{
    Description = "Tables end and before-after: only the rows whose headings contain one of these words",
    DefaultValueFactory = _ => [""],
    AllowMultipleArgumentsPerToken = true,
};
Option<bool> again = new("--again")
{
    Description = "Tables transformer, sizes, end, before-after and islands: train Dpwa again, and replace its results",
};
Option<bool> check = new("--check") { Description = "Run a short training, and fail if gossip averaging needs more steps than it should" };

set_num_threads(1);
var root = new RootCommand("Measures how well a model learns with several workers.")
{
    chosen, directory, seeds, parallel, folder, workers, links, methods, rows, again, check,
};
root.SetAction(parsed =>
{
    if (parsed.GetValue(check))
        return Check.Run();

    var study = new Study(
        Path.Combine(parsed.GetValue(folder)!, "transformer.csv"), parsed.GetValue(directory)!, parsed.GetValue(seeds))
    {
        RepeatsGossip = parsed.GetValue(again),
    };
    if (parsed.GetValue(chosen)!.Contains(LinkTable.Name, StringComparer.Ordinal))
        Console.WriteLine(LinkTable.Run(study, parsed.GetValue(workers)!, parsed.GetValue(links)!, parsed.GetValue(methods)!));
    if (parsed.GetValue(chosen)!.Contains(SizeTable.Name, StringComparer.Ordinal))
        Console.WriteLine(SizeTable.Run(study, parsed.GetValue(methods)!));
    if (parsed.GetValue(chosen)!.Contains(EndTable.Name, StringComparer.Ordinal))
        Console.WriteLine(EndTable.Run(study, parsed.GetValue(rows)!));
    if (parsed.GetValue(chosen)!.Contains(BeforeAfterTable.Name, StringComparer.Ordinal))
        Console.WriteLine(BeforeAfterTable.Run(study, parsed.GetValue(rows)!, parsed.GetValue(methods)!));
    if (parsed.GetValue(chosen)!.Contains(IslandTable.Name, StringComparer.Ordinal))
        Console.WriteLine(IslandTable.Run(study));

    var results = new Results(Path.Combine(parsed.GetValue(folder)!, "results.csv"));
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
